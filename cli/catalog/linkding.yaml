name: linkding

services:
  linkding:
    image: ${LINKDING_IMAGE:-sissbruecker/linkding:1.46.2}
    restart: always
    environment:
      LD_SERVER_HOST: 0.0.0.0
      LD_CSRF_TRUSTED_ORIGINS: ${BOCAGE_URL}
      LD_SUPERUSER_NAME: admin
      LD_SUPERUSER_PASSWORD: ${ADMIN_PASSWORD}
    volumes: ["data:/etc/linkding/data"]
    healthcheck:
      test: [CMD, curl, -fsS, "http://127.0.0.1:9090/health"]
      interval: 10s
      start_period: 10m
      timeout: 10s

volumes:
  data:
    x-bocage: { size: 1 GiB }

x-bocage:
  public: linkding:9090
  memory: 512m
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
