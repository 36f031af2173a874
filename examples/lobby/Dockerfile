# The lobby's image. Its build context is the root of the workspace:
#   docker build --file examples/lobby/Dockerfile --tag lobby:1 .
FROM rust:1.100-slim-bookworm AS build
WORKDIR /app
COPY . .
# The caches keep the dependencies between builds. They are not part of the image, so the program is copied out.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/app/target \
    cargo build --release --locked --package lobby && cp target/release/lobby /lobby

FROM debian:bookworm-slim
# The health check needs curl. Its version is not pinned, because Debian removes the versions that it replaces.
# hadolint ignore=DL3008
RUN apt-get update && apt-get install -y --no-install-recommends curl && rm -rf /var/lib/apt/lists/*
COPY --from=build /lobby /usr/local/bin/lobby
USER 10001:10001
# In this form, no shell comes between Docker and the program, which therefore receives SIGTERM.
ENTRYPOINT ["/usr/local/bin/lobby"]
CMD ["node"]
