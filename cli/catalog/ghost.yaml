name: ghost

services:
  ghost:
    image: ${GHOST_IMAGE:-ghost:6.59.0}
    restart: always
    # The image prepares its content directory only for a command that names current/index.js.
    command: [node, /setup.js, current/index.js]
    environment:
      url: ${BOCAGE_URL}
      database__client: mysql
      database__connection__host: db
      database__connection__database: ghost
      database__connection__user: ghost
      database__connection__password: ${DB_PASSWORD}
      logging__transports: '["stdout"]'
      # This emails a code at sign-in. Turn it on once you have added Ghost's mail__ settings.
      security__staffDeviceVerification: "false"
      # The seconds for which x-bocage.cache and browsers keep a page. Ghost's default is 0.
      # caching__frontend__maxAge: "30"
      ADMIN_EMAIL: ${ADMIN_EMAIL:-admin@example.com}
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    configs:
      - { source: setup, target: /setup.js }
    volumes: ["content:/var/lib/ghost/content"]
    healthcheck:
      test:
        - CMD
        - node
        - -e
        - http.get('http://127.0.0.1:2368/ghost/api/admin/site/', it => process.exit(Number(it.statusCode >= 500)))
      interval: 10s
      start_period: 10m
    depends_on:
      db: { condition: service_healthy }

  db:
    image: ${MYSQL_IMAGE:-mysql:8.4.11}
    restart: always
    stop_grace_period: 1m
    command: [mysqld, --skip-log-bin, --performance-schema=OFF]
    environment:
      MYSQL_DATABASE: ghost
      MYSQL_USER: ghost
      MYSQL_PASSWORD: ${DB_PASSWORD}
      MYSQL_ROOT_PASSWORD: ${DB_ROOT_PASSWORD}
    volumes: ["database:/var/lib/mysql"]
    healthcheck:
      test: [CMD, mysqladmin, --host=127.0.0.1, ping]
      interval: 10s
      start_period: 10m

configs:
  # Creates the owner through a temporary Ghost on loopback, and only then starts the public one.
  setup:
    content: |
      const { once } = require('events');
      const { env } = process;
      const main = require('fs').realpathSync(process.argv[2]);

      async function hasOwner() {
        const mysql = require('module').createRequire(main)('mysql2/promise');
        const settings = ['host', 'database', 'user', 'password'].map(it => [it, env['database__connection__' + it]]);
        const db = await mysql.createConnection(Object.fromEntries(settings));
        try {
          const [rows] = await db.query(`SELECT 1 FROM users JOIN roles_users ON user_id = users.id
            JOIN roles ON role_id = roles.id WHERE roles.name = 'Owner' AND status <> 'inactive'`);
          return rows.length > 0;
        } catch (error) {
          if (error.code === 'ER_NO_SUCH_TABLE') return false;
          throw error;
        } finally {
          await db.end();
        }
      }

      async function createOwner() {
        const local = { url: 'http://127.0.0.1:2369', server__host: '127.0.0.1', server__port: '2369' };
        const ghost = require('child_process').fork(main, { env: { ...env, ...local } });
        const exited = once(ghost, 'exit');
        const api = local.url + '/ghost/api/admin/authentication/setup/';
        while (!(await fetch(api).catch(() => null))?.ok) {
          if (ghost.exitCode !== null || ghost.signalCode) throw new Error('Ghost exited during setup');
          await require('timers/promises').setTimeout(1000);
        }
        const setup = [{ name: 'Admin', email: env.ADMIN_EMAIL, password: env.ADMIN_PASSWORD, blogTitle: 'My site' }];
        const headers = { 'content-type': 'application/json' };
        const response = await fetch(api, { method: 'POST', headers, body: JSON.stringify({ setup }) });
        const text = await response.text();
        if (response.status !== 201) throw new Error('Cannot create the owner: ' + text);
        ghost.kill();
        await exited;
      }

      hasOwner().then(exists => exists || createOwner()).then(() => require(main));

volumes:
  content:
    x-bocage: { size: 5 GiB }
  database:
    x-bocage: { size: 2 GiB }

x-bocage:
  public: ghost:2368
  memory: 1536m
  start_timeout: 10m
  # Serves anonymous visitors from the edge, also during a failover. Set caching__frontend__maxAge too.
  # cache:
  #   exclude: [/ghost, /members]
  #   stale: 6h
  secrets:
    ADMIN_PASSWORD: generate
    DB_PASSWORD: generate
    DB_ROOT_PASSWORD: generate
