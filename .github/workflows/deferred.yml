name: Deferred checks

on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  deferred:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    # The tests install Debian's packages, and make network namespaces.
    container:
      image: rust:1.100-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v6
      - run: apt-get update -qq && apt-get install -y -qq python3-venv
      - run: rustup component add clippy
      - run: .ci/long deferred
