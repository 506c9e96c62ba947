name: forgejo

services:
  forgejo:
    image: ${FORGEJO_IMAGE:-codeberg.org/forgejo/forgejo:15.0.11-rootless}
    restart: always
    command:
      - sh
      - -ec
      - |
        forgejo migrate
        admins=$$(forgejo admin user list --admin)
        echo "$$admins" | grep -qE '^[0-9]+[[:space:]]' ||
          forgejo admin user create --admin --username root --email "$$ADMIN_EMAIL" \
            --password "$$ADMIN_PASSWORD" --must-change-password=false
        exec env -u ADMIN_PASSWORD forgejo web
    environment:
      FORGEJO__server__ROOT_URL: ${BOCAGE_URL}/
      FORGEJO__server__DOMAIN: ${BOCAGE_HOST}
      # This file publishes only HTTP, so clone and push over HTTPS.
      FORGEJO__server__DISABLE_SSH: "true"
      FORGEJO__server__LFS_START_SERVER: "true"
      FORGEJO__database__DB_TYPE: sqlite3
      FORGEJO__security__INSTALL_LOCK: "true"
      FORGEJO__security__SECRET_KEY: ${SECRET_KEY}
      FORGEJO__service__DISABLE_REGISTRATION: "true"
      FORGEJO__openid__ENABLE_OPENID_SIGNUP: "false"
      # Git does not flush a push to disk by default, and a failover keeps only flushed writes.
      FORGEJO__git_0X2E_config__core_0X2E_fsync: all
      ADMIN_EMAIL: ${ADMIN_EMAIL:-admin@example.com}
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    volumes: ["data:/var/lib/gitea"]

volumes:
  data:
    x-bocage: { size: 5 GiB }

x-bocage:
  public: forgejo:3000
  memory: 1g
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
    SECRET_KEY: generate
