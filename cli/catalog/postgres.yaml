name: postgres

services:
  db:
    # A new major version needs a dump and restore.
    image: ${POSTGRES_IMAGE:-postgres:18.6}
    command: postgres -c commit_delay=${BOCAGE_COMMIT_DELAY:-0}
    restart: always
    shm_size: 128m
    stop_grace_period: 1m
    environment:
      POSTGRES_USER: postgres
      POSTGRES_PASSWORD: ${ADMIN_PASSWORD}
    volumes: ["database:/var/lib/postgresql"]
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]
      interval: 10s
      start_period: 10m

volumes:
  database:
    x-bocage: { size: 5 GiB }

x-bocage:
  public: false
  memory: 1g
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
