name: mattermost

services:
  mattermost:
    image: ${MATTERMOST_IMAGE:-mattermost/mattermost-team-edition:11.7.10}
    restart: always
    environment:
      MM_SERVICESETTINGS_SITEURL: ${BOCAGE_URL}
      MM_SERVICESETTINGS_TRUSTEDPROXYIPHEADER: X-Real-IP
      MM_SQLSETTINGS_DRIVERNAME: postgres
      MM_SQLSETTINGS_DATASOURCE: postgres://mattermost:${DB_PASSWORD}@db/mattermost?sslmode=disable
      MM_TEAMSETTINGS_ENABLEOPENSERVER: "false"
      MM_LOGSETTINGS_ENABLEFILE: "false"
    volumes:
      - config:/mattermost/config
      - data:/mattermost/data
      - plugins:/mattermost/plugins
      - client-plugins:/mattermost/client/plugins
    tmpfs: [/mattermost/logs]
    healthcheck:
      test: [CMD, /mattermost/bin/mmctl, system, status, --local]
      interval: 10s
      start_period: 10m
    depends_on:
      db: { condition: service_healthy }

  # Mattermost makes its first user the administrator, and its image has no shell. This proxy creates that user before
  # it opens the public port.
  proxy:
    image: ${CADDY_IMAGE:-caddy:2.11.4-alpine}
    restart: always
    command:
      - sh
      - -ec
      - |
        api=http://mattermost:8065/api/v4
        password=$$(printf %s "$$ADMIN_PASSWORD" | sed 's/["\\]/\\&/g')
        user=$$(printf '{"username":"admin","email":"%s","password":"%s"}' "$$ADMIN_EMAIL" "$$password")
        until wget -qO- "$$api/config/client?format=old" | grep -q '"NoAccounts": *"false"'; do
          wget -qO/dev/null --header 'Content-Type: application/json' --post-data "$$user" "$$api/users" || sleep 2
        done
        exec caddy run --config /etc/caddy/Caddyfile
    environment:
      ADMIN_EMAIL: ${ADMIN_EMAIL:-admin@example.com}
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    configs:
      - { source: proxy, target: /etc/caddy/Caddyfile }
    depends_on:
      mattermost: { condition: service_healthy }

  db:
    # A new major version needs a dump and restore.
    image: ${POSTGRES_IMAGE:-postgres:18.6}
    command: postgres -c commit_delay=${BOCAGE_COMMIT_DELAY:-0}
    restart: always
    shm_size: 128m
    stop_grace_period: 1m
    environment:
      POSTGRES_USER: mattermost
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: ["database:/var/lib/postgresql"]
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --username=mattermost]
      interval: 10s
      start_period: 10m

configs:
  proxy:
    content: |
      {
        admin off
      }
      :8080 {
        reverse_proxy mattermost:8065 {
          trusted_proxies private_ranges
        }
      }

volumes:
  config:
    x-bocage: { size: 1 GiB }
  data:
    x-bocage: { size: 5 GiB }
  plugins:
    x-bocage: { size: 2 GiB }
  client-plugins:
    x-bocage: { size: 1 GiB }
  database:
    x-bocage: { size: 2 GiB }

x-bocage:
  public: proxy:8080
  memory: 2g
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
    DB_PASSWORD: generate
