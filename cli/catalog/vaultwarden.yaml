name: vaultwarden

services:
  vaultwarden:
    image: ${VAULTWARDEN_IMAGE:-vaultwarden/server:1.37.2}
    restart: always
    # Settings that you save at /admin override these.
    environment:
      DOMAIN: ${BOCAGE_URL}
      ADMIN_TOKEN: ${ADMIN_PASSWORD}
      SIGNUPS_ALLOWED: "false"
      # With FULL, a saved password survives the loss of the node.
      DATABASE_CONN_INIT: PRAGMA busy_timeout = 5000; PRAGMA synchronous = FULL;
    volumes: ["data:/data"]
    healthcheck:
      test: [CMD, /healthcheck.sh]
      interval: 10s
      start_period: 10m

volumes:
  data:
    x-bocage: { size: 1 GiB }

x-bocage:
  public: vaultwarden:80
  memory: 512m
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
