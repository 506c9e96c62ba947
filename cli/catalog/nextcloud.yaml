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
    configs:
      - { source: upgrade, target: /docker-entrypoint-hooks.d/before-starting/upgrade.sh, mode: 0755 }
    volumes: ["files:/var/www/html"]
    healthcheck:
      # This page answers 200 even after a failed upgrade.
      test: curl -fsS http://localhost/status.php | grep '"installed":true' | grep '"needsDbUpgrade":false'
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

configs:
  # The image tries an upgrade once, and then starts as if it had succeeded.
  upgrade:
    content: |
      #!/bin/sh -e
      cd /var/www/html
      if php occ status --output=json | grep -q '"needsDbUpgrade":true'; then
        php occ upgrade
        # The failed attempt left it on.
        php occ maintenance:mode --off
      fi

volumes:
  files:
    x-bocage: { size: 10 GiB }
  database:
    x-bocage: { size: 2 GiB }

x-bocage:
  public: nextcloud:80
  memory: 2g
  start_timeout: 10m
  # Nextcloud sends nothing while it joins the chunks of a large upload.
  http: { idle_timeout: 1h }
  secrets:
    ADMIN_PASSWORD: generate
    DB_PASSWORD: generate
