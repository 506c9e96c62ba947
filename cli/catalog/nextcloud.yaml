name: nextcloud

services:
  nextcloud:
    # Upgrade one major version at a time.
    image: &image ${NEXTCLOUD_IMAGE:-nextcloud:34.0.3-apache}
    restart: always
    entrypoint:
      - sh
      - -ec
      - |
        # Repeat an interrupted installation. The image would otherwise offer its installer to any visitor.
        grep -qs "'installed' => true" /var/www/html/config/config.php || rm -f /var/www/html/version.php
        export OVERWRITEPROTOCOL="$${OVERWRITECLIURL%%:*}" OVERWRITEHOST="$${OVERWRITECLIURL#*://}"
        exec /entrypoint.sh apache2-foreground
    environment:
      POSTGRES_HOST: db
      POSTGRES_DB: nextcloud
      POSTGRES_USER: nextcloud
      POSTGRES_PASSWORD: ${DB_PASSWORD}
      NEXTCLOUD_ADMIN_USER: admin
      NEXTCLOUD_ADMIN_PASSWORD: ${ADMIN_PASSWORD}
      NEXTCLOUD_TRUSTED_DOMAINS: ${BOCAGE_HOST}
      OVERWRITECLIURL: ${BOCAGE_URL}
    volumes: ["files:/var/www/html"]
    healthcheck:
      test: [CMD, curl, -fsS, "http://localhost/status.php"]
      interval: 10s
      start_period: 10m
    depends_on:
      db: { condition: service_healthy }

  cron:
    image: *image
    restart: always
    init: true
    entrypoint: [/cron.sh]
    # The image's signal is for Apache, and cron ignores it.
    stop_signal: SIGTERM
    environment:
      OVERWRITECLIURL: ${BOCAGE_URL}
    volumes: ["files:/var/www/html"]
    depends_on:
      nextcloud: { condition: service_healthy }

  db:
    # A new major version needs a dump and restore.
    image: ${POSTGRES_IMAGE:-postgres:18.6}
    command: postgres -c commit_delay=${BOCAGE_COMMIT_DELAY:-0}
    restart: always
    shm_size: 128m
    stop_grace_period: 1m
    environment:
      POSTGRES_USER: nextcloud
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: ["database:/var/lib/postgresql"]
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --username=nextcloud]
      interval: 10s
      start_period: 10m

volumes:
  files:
    x-bocage: { size: 10 GiB }
  database:
    x-bocage: { size: 2 GiB }

x-bocage:
  public: nextcloud:80
  memory: 2g
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
    DB_PASSWORD: generate
