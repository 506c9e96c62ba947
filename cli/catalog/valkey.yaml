name: valkey

services:
  db:
    image: ${VALKEY_IMAGE:-valkey/valkey:9.1.3}
    restart: always
    # With `always`, an acknowledged write survives the loss of the node.
    command: [valkey-server, --requirepass, "${ADMIN_PASSWORD}", --appendonly, "yes", --appendfsync, always,
              --maxmemory, 256mb]
    environment:
      REDISCLI_AUTH: ${ADMIN_PASSWORD}
    volumes: ["data:/data"]
    healthcheck:
      test: valkey-cli ping | grep -q PONG
      interval: 10s
      start_period: 10m

volumes:
  data:
    x-bocage: { size: 2 GiB }

x-bocage:
  public: false
  memory: 512m
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
