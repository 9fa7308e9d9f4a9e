# Servers that find each other on one machine. See docs/operations/serve.md.
# Create the secret once, and keep it: export KONTIKI_SECRET=$(openssl rand -hex 32)
# Then run: docker compose -f deploy/compose.yaml up --wait
# The data survives `docker compose down`, but `docker compose down --volumes` deletes it.
x-server: &server
  build: { context: .., dockerfile: deploy/Dockerfile }
  restart: unless-stopped
  # A voter waits up to 20 seconds for a learner to take over its vote.
  stop_grace_period: 30s
  # With /readyz, `up --wait` ends when the cluster serves.
  healthcheck:
    test: [CMD, node, -e, "fetch('http://127.0.0.1:2381/readyz').then(({ ok }) => process.exit(ok ? 0 : 1))"]
    interval: 5s
    start_period: 5m
  networks:
    default: { aliases: [kontiki] }
  environment:
    # Docker's name server has the addresses of all containers with this alias.
    KONTIKI_DISCOVER: dns://kontiki:5001
    # After this time, a restarted majority becomes ready without the voter that is down.
    KONTIKI_MISSING_VOTER: 60s
    # Keep this value under 32 characters, so that it is refused if a tool does not expand it.
    KONTIKI_SECRET: ${KONTIKI_SECRET:?required}
    # For a SQLite database, enable the following lines. See docs/guide/libsql.md.
    # KONTIKI_SQL_LISTEN: "[::]:8080"
    # KONTIKI_AUTH_TOKEN: ${KONTIKI_AUTH_TOKEN:?is required}
    # KONTIKI_SQL_CERT_FILE: /etc/kontiki/sql/tls.crt
    # KONTIKI_SQL_KEY_FILE: /etc/kontiki/sql/tls.key
  # secrets:
  #   - { source: sql-cert, target: /etc/kontiki/sql/tls.crt }
  #   - { source: sql-key, target: /etc/kontiki/sql/tls.key }

services:
  # Each server is a service, because replicas would share a named volume.
  kontiki-a: { <<: *server, volumes: ["data-a:/var/lib/kontiki"] }
  kontiki-b: { <<: *server, volumes: ["data-b:/var/lib/kontiki"] }
  kontiki-c: { <<: *server, volumes: ["data-c:/var/lib/kontiki"] }
  # With `--profile sql`: the address for libSQL's clients, http://kontiki-sql:8080. The name
  # `kontiki` would not do: it leads to any server, even to one that cannot serve. Only the
  # connections from the proxy to the servers have TLS, so do not publish its port.
  kontiki-sql:
    image: haproxy:3.2
    profiles: [sql]
    restart: unless-stopped
    environment:
      SQL_BIND: ":8080"
      SQL_SERVER_A: kontiki-a:8080
      SQL_SERVER_B: kontiki-b:8080
      SQL_SERVER_C: kontiki-c:8080
      SQL_CA_FILE: /run/secrets/sql-ca
    secrets: [sql-ca]
    volumes:
      - ./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro

# Only for the database. The user 1000 must be able to read the key, and all users ca.crt.
secrets:
  sql-cert: { file: ./sql/tls.crt }
  sql-key: { file: ./sql/tls.key }
  sql-ca: { file: ./sql/ca.crt }

volumes:
  data-a:
  data-b:
  data-c:
