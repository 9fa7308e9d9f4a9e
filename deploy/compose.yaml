# Servers that find each other on one machine. See docs/guide/deploying.md.
# KONTIKI_SECRET=... docker compose -f deploy/compose.yaml up --wait
services:
  kontiki:
    build: { context: .., dockerfile: deploy/Dockerfile }
    restart: unless-stopped
    # A voter waits up to 20 seconds for a learner to take its seat.
    stop_grace_period: 30s
    deploy: { replicas: 3 }
    # Each container has its own volume, which the image declares.
    environment:
      # Docker's name server has the addresses of all containers of a service.
      KONTIKI_DISCOVER: dns://kontiki:5001
      KONTIKI_SECRET: ${KONTIKI_SECRET:?make one with openssl rand -hex 32}
