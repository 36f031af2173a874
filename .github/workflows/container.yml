name: Container

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

defaults:
  run:
    shell: bash
    working-directory: examples/lobby

jobs:
  lobby:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6

      - name: Build and start three replicas, with the commands at the top of the Compose file
        run: sed -n 's/^#   //p' compose.yaml | tee "$RUNNER_TEMP/start.sh" && bash -e "$RUNNER_TEMP/start.sh"

      - name: The replicas are one cluster, and do not run as root
        timeout-minutes: 2
        run: |
          for container in $(docker compose ps --quiet); do
            test "$(docker exec "$container" id -u)" != 0
            until docker exec "$container" curl -fsS http://localhost:9911/metrics | grep -E '^starlings_peers\{.*\} 2(\.0)?$'; do
              sleep 1
            done
          done

      - name: A session outlasts the replica that created it
        timeout-minutes: 2
        run: |
          token=$(curl -fsS --data ada "http://$(docker compose port --index 3 lobby 8080)/sessions")
          third=$(docker ps --quiet --filter name=lobby-lobby-3)
          docker stop "$third"
          test "$(docker inspect --format '{{.State.ExitCode}}' "$third")" = 0

          docker compose up --wait --no-recreate --scale lobby=1
          remaining=$(docker port "$(docker compose ps --quiet)" 8080)
          test "$(curl -fsS "http://$remaining/sessions/$token")" = ada

      - name: Show the logs
        if: failure()
        run: docker compose logs
