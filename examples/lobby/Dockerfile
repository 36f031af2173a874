# The lobby's image. Its build context is the root of the workspace:
#   docker build --file examples/lobby/Dockerfile --tag lobby:1 .
FROM rust:1.100-slim-bookworm AS build
WORKDIR /app
COPY . .
# Do not cache `target`. Copied files keep their times, so Cargo could take another checkout's build for up to date.
RUN --mount=type=cache,target=/usr/local/cargo/registry,sharing=locked \
    cargo build --release --locked --package lobby

FROM debian:bookworm-slim
# The health check needs curl, and TLS to a database or a web service needs the root certificates.
# Their versions are not pinned, because Debian removes the versions that it replaces.
# hadolint ignore=DL3008
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl && rm -rf /var/lib/apt/lists/*
COPY --from=build /app/target/release/lobby /usr/local/bin/lobby
USER 10001:10001
# In this form, no shell comes between Docker and the program, which therefore receives SIGTERM.
ENTRYPOINT ["/usr/local/bin/lobby"]
CMD ["node"]
