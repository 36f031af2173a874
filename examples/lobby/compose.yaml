# Three replicas of the lobby. In this folder, create their cookie, start them, and list the ports of their pages:
#   mkdir -m 700 secrets
#   openssl rand -hex 32 > secrets/cookie
#   chmod 644 secrets/cookie
#   docker compose up --build --wait
#   docker compose ps
# Compose mounts the cookie with its owner and mode on the host, so the image's user can read it only if all users can.
# The folder's mode protects it on the host.
services:
  lobby:
    build: {context: ../.., dockerfile: examples/lobby/Dockerfile}
    # To change the number while the lobby runs, use `docker compose scale lobby=5`.
    deploy: {replicas: 3}
    restart: unless-stopped
    read_only: true
    # Replicas cannot share a port of the host, so Docker chooses one for each.
    ports: ["127.0.0.1::8080"]
    secrets: [cookie]
    # All replicas get the same variables, so STARLINGS_NODE must stay unset. Each node is then named after its container's
    # host name. On a network with only IPv6, replace each 0.0.0.0 with [::].
    environment:
      HTTP: "0.0.0.0:8080"
      STARLINGS_LISTEN: "0.0.0.0:4040"
      STARLINGS_DISCOVER: "dns:lobby:4040"
      STARLINGS_RECOVERY: "detour"
      STARLINGS_COOKIE_FILE: "/run/secrets/cookie"
      STARLINGS_OBSERVER: "0.0.0.0:9911"
      STARLINGS_GRACE_PERIOD: "30s"
    # This must be the time that the runner is given above. By default, Docker kills a container after 10 s.
    stop_grace_period: 30s
    healthcheck:
      test: ["CMD", "curl", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*", "http://localhost:9911/health/ready"]
      interval: 5s
      timeout: 3s
      retries: 3
      start_period: 60s
secrets:
  cookie:
    file: secrets/cookie
