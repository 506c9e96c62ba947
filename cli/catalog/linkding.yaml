name: linkding

services:
  linkding:
    image: ${LINKDING_IMAGE:-sissbruecker/linkding:1.46.2}
    restart: always
    command:
      - python
      - manage.py
      - shell
      - --command
      - |
        import os
        from django.contrib.auth.models import User
        from django.db import connection

        # At every start, the image would bring back an admin that was renamed or deleted.
        if User._meta.db_table in connection.introspection.table_names() and User.objects.exists():
            del os.environ["LD_SUPERUSER_NAME"], os.environ["LD_SUPERUSER_PASSWORD"]
        connection.close()
        os.execv("./bootstrap.sh", ["./bootstrap.sh"])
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
