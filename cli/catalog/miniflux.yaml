name: miniflux

services:
  miniflux:
    image: ${MINIFLUX_IMAGE:-miniflux/miniflux:2.3.3}
    restart: always
    command:
      - sh
      - -ec
      - |
        # At every start, CREATE_ADMIN would bring back an admin that was renamed or deleted.
        if [ ! -e /state/admin-created ]; then
          CREATE_ADMIN=1 miniflux -run-cleanup-tasks
          touch /state/admin-created
          sync /state/admin-created
        fi
        exec env -u ADMIN_PASSWORD miniflux
    environment:
      BASE_URL: ${BOCAGE_URL}
      DATABASE_URL: postgres://miniflux:${DB_PASSWORD}@db/miniflux?sslmode=disable
      TRUSTED_REVERSE_PROXY_NETWORKS: 10.0.0.0/8
      RUN_MIGRATIONS: "1"
      ADMIN_USERNAME: admin
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    volumes: ["state:/state"]
    depends_on:
      db: { condition: service_healthy }

  db:
    # A new major version needs a dump and restore.
    image: ${POSTGRES_IMAGE:-postgres:18.6}
    command: postgres -c commit_delay=${BOCAGE_COMMIT_DELAY:-0}
    restart: always
    shm_size: 128m
    stop_grace_period: 1m
    environment:
      POSTGRES_USER: miniflux
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: ["database:/var/lib/postgresql"]
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --username=miniflux]
      interval: 10s
      start_period: 10m

volumes:
  state:
    x-bocage: { size: 16 MiB }
  database:
    x-bocage: { size: 2 GiB }

x-bocage:
  public: miniflux:8080
  memory: 768m
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
    DB_PASSWORD: generate
