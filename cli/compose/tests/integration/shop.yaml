version: "3.9"
name: My_Shop
x-common: &common
  stop_grace_period: 1m30.5s
  user: root
  logging: {driver: json-file}
services:
  web:
    <<: *common
    image: shop
    build: {context: app, target: prod, args: [MODE=fast, UNSET]}
    platform: linux/arm64/v8
    user: 1000:1000
    command: 'serve --title "a b" #fff'
    ports: ["8080:3000"]
    environment: {OCTAL: 010, VERSION: 3.10, COUNTRY: NO, TIME: 22:22, CITY: Orléans}
    depends_on:
      db: {condition: service_healthy}
    links: ["db:sql"]
    networks: [default, back]
    configs: [{source: motd, target: /etc/motd}]
    cap_drop: [all]
    cap_add: [CAP_CHOWN]
    init: true
    deploy:
      resources:
        limits: {memory: 1.5G, cpus: "0.5", pids: 99}
        reservations: {cpus: .25}
  worker:
    image: shop:latest
    restart: on-failure:3
  db:
    image: postgres:17
    container_name: shop-db
    shm_size: 128mb
    networks:
      back: {aliases: [pg]}
    healthcheck:
      test: [
        "CMD-SHELL", "pg_isready -U $$USER",
      ]
      interval: 5s
    secrets: [{source: password, target: pw}]
    volumes:
      - data:/var/lib/postgresql/data/
    tmpfs: /tmp
networks:
  back: {internal: true}
volumes:
  data:
    x-bocage: {size: 5 GiB}
  unused:
secrets:
  password: {external: true, name: DB_PASSWORD}
configs:
  motd: {content: "hello ${WHO:-you}"}
x-bocage:
  home: [FR, NO]
  place: {voters: 3}
  allow_degraded: yes
  domains: [shop.example.com]
  env: {PIN: 010}
  release_command: migrate && seed
  allowed_outbound_hosts: ["https://*.example.com"]
  scratch: 2 GiB
  start_timeout: 5m
