name: uptime-kuma

services:
  uptime-kuma:
    # Containers open only TCP connections, so use HTTP and port monitors instead of ping.
    image: ${UPTIME_KUMA_IMAGE:-louislam/uptime-kuma:2.5.3-slim}
    restart: always
    command: [sh, -ec, "node /app/setup.js; exec env -u ADMIN_PASSWORD node server/server.js"]
    environment:
      UPTIME_KUMA_DB_TYPE: sqlite
      PUBLIC_URL: ${BOCAGE_URL}
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    configs:
      - { source: setup, target: /app/setup.js }
    volumes: ["data:/app/data"]
    healthcheck:
      test: [CMD, extra/healthcheck]
      interval: 10s
      start_period: 10m

configs:
  # Creates the administrator before the server starts.
  setup:
    content: |
      require('dayjs').extend(require('dayjs/plugin/utc'));
      const { R } = require('redbean-node');
      const Database = require('./server/database');
      const { Settings } = require('./server/settings');

      (async () => {
        Database.initDataDir({});
        Database.writeDBConfig({ type: 'sqlite' });
        await Database.connect(false, false);
        await Database.patch();
        await Settings.set('primaryBaseURL', process.env.PUBLIC_URL, 'general');
        if (!(await R.knex('user').first())) {
          await Settings.set('trustProxy', true, 'general');
          const password = await require('./server/password-hash').generate(process.env.ADMIN_PASSWORD);
          await R.knex('user').insert({ username: 'admin', password });
        }
        await Database.close();
        process.exit(0);
      })();

volumes:
  data:
    x-bocage: { size: 2 GiB }

x-bocage:
  public: uptime-kuma:3001
  memory: 512m
  start_timeout: 10m
  secrets:
    ADMIN_PASSWORD: generate
