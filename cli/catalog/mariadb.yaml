name: mariadb

services:
  db:
    image: ${MARIADB_IMAGE:-mariadb:11.8.8}
    restart: always
    stop_grace_period: 1m
    environment:
      MARIADB_DATABASE: app
      MARIADB_ROOT_PASSWORD: ${ADMIN_PASSWORD}
      MARIADB_AUTO_UPGRADE: "1"
    volumes: ["database:/var/lib/mysql"]
    healthcheck:
      test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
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
