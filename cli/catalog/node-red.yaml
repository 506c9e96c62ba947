name: node-red

services:
  node-red:
    image: ${NODE_RED_IMAGE:-nodered/node-red:5.0.4}
    restart: always
    command: [--settings, /etc/node-red/settings.js]
    environment:
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
      CREDENTIAL_SECRET: ${CREDENTIAL_SECRET}
    configs:
      - { source: settings, target: /etc/node-red/settings.js }
    volumes: ["data:/data"]
    healthcheck:
      test: [CMD, wget, -qO/dev/null, "http://127.0.0.1:1880/auth/login"]
      interval: 10s
      start_period: 10m

configs:
  # The editor needs the password. The HTTP endpoints of your flows are public.
  settings:
    content: |
      const password = require('bcryptjs').hashSync(process.env.ADMIN_PASSWORD, 10);
      module.exports = {
        uiPort: 1880,
        flowFile: 'flows.json',
        adminAuth: { type: 'credentials', users: [{ username: 'admin', password, permissions: '*' }] },
        credentialSecret: process.env.CREDENTIAL_SECRET,
        contextStorage: { default: { module: 'localfilesystem' } },
        functionExternalModules: true,
      };

volumes:
  data:
    x-bocage: { size: 1 GiB }

x-bocage:
  public: node-red:1880
  memory: 512m
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
    CREDENTIAL_SECRET: generate
