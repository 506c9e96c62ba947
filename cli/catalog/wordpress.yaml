name: wordpress

services:
  wordpress:
    # WordPress also updates itself. An image replaces only an older version.
    image: ${WORDPRESS_IMAGE:-wordpress:7.1.0-apache}
    restart: always
    command:
      - sh
      - -ec
      - |
        docker-ensure-installed.sh true
        new=/usr/src/wordpress stamp=wp-includes/version.php
        version() { grep -s '^.wp_version =' "$$1/$$stamp" | cut -d"'" -f2; }
        if dpkg --compare-versions "$$(version $$new)" gt "$$(version .)"; then
          tar -cC $$new --exclude=./wp-content --exclude=./.htaccess --exclude=./$$stamp . | tar -x
          sync wp-config.php
          cp -p $$new/$$stamp $$stamp
        fi
        sync wp-config.php
        setpriv --reuid=www-data --regid=www-data --clear-groups php /setup.php
        exec env -u ADMIN_PASSWORD apache2-foreground
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: ${DB_PASSWORD}
      WORDPRESS_CONFIG_EXTRA: define('WP_HOME', '${BOCAGE_URL}'); define('WP_SITEURL', WP_HOME); require '/mail.php';
      ADMIN_EMAIL: ${ADMIN_EMAIL:-admin@example.com}
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    configs:
      - { source: setup, target: /setup.php }
      - { source: mail, target: /mail.php }
      - { source: uploads, target: /usr/local/etc/php/conf.d/uploads.ini }
    volumes: ["files:/var/www/html"]
    depends_on:
      db: { condition: service_healthy }

  db:
    image: ${MARIADB_IMAGE:-mariadb:11.8.8}
    restart: always
    stop_grace_period: 1m
    environment:
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: ${DB_PASSWORD}
      MARIADB_ROOT_PASSWORD: ${DB_ROOT_PASSWORD}
      MARIADB_AUTO_UPGRADE: "1"
    volumes: ["database:/var/lib/mysql"]
    healthcheck:
      test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
      interval: 10s
      start_period: 10m

configs:
  # Creates the administrator before Apache starts.
  setup:
    content: |
      <?php
      // WordPress exits with status 0 on a database error, which would expose its installer.
      register_shutdown_function(fn() => defined('SETUP_DONE') || exit(1));
      function wp_new_blog_notification() {}
      define('WP_INSTALLING', true);
      require '/var/www/html/wp-load.php';
      require ABSPATH . 'wp-admin/includes/upgrade.php';
      if (!is_blog_installed() || $$wpdb->get_var("SELECT COUNT(*) FROM $$wpdb->users") === '0') {
          wp_install('My site', 'admin', getenv('ADMIN_EMAIL'), true, '', wp_slash(getenv('ADMIN_PASSWORD')));
      }
      wp_upgrade();
      if (is_blog_installed()) define('SETUP_DONE', true);
  # The image has no sendmail. Set SMTP_HOST, SMTP_PORT, SMTP_USER, SMTP_PASSWORD and SMTP_FROM as secrets.
  mail:
    content: |
      <?php
      require_once ABSPATH . 'wp-includes/plugin.php';
      add_action('wp_mail_failed', function ($$error) {
          $$advice = getenv('SMTP_HOST') ? '' : ' Set the secret SMTP_HOST.';
          error_log('Cannot send mail: ' . $$error->get_error_message() . $$advice);
      });
      // Before any plugin, so that a mail plugin's settings win.
      add_filter('wp_mail_from', function ($$from) {
          return getenv('SMTP_FROM') && str_starts_with($$from, 'wordpress@') ? getenv('SMTP_FROM') : $$from;
      }, 0);
      add_action('phpmailer_init', function ($$mailer) {
          if (!getenv('SMTP_HOST')) return;
          $$mailer->isSMTP();
          $$mailer->Host = getenv('SMTP_HOST');
          $$mailer->Port = (int) (getenv('SMTP_PORT') ?: 587);
          $$mailer->Timeout = 30;
          $$mailer->Username = (string) getenv('SMTP_USER');
          $$mailer->Password = (string) getenv('SMTP_PASSWORD');
          $$mailer->SMTPAuth = $$mailer->Username !== '';
          // A password is sent only over TLS.
          $$mailer->SMTPSecure = $$mailer->Port === 465 ? 'ssl' : ($$mailer->SMTPAuth ? 'tls' : '');
      }, 0);
  uploads:
    content: |
      upload_max_filesize = 64M
      post_max_size = 64M

volumes:
  files:
    x-bocage: { size: 5 GiB }
  database:
    x-bocage: { size: 2 GiB }

x-bocage:
  public: wordpress:80
  memory: 1g
  start_timeout: 10m
  # Serves anonymous visitors from the edge, also during a failover. They see an edit up to 30 s later.
  # cache:
  #   paths: { /: 30s, /wp-content: 1h, /wp-includes: 1h }
  #   exclude: [/wp-admin, /wp-login.php, /wp-cron.php]
  #   stale: 6h
  secrets:
    ADMIN_PASSWORD: generate
    DB_PASSWORD: generate
    DB_ROOT_PASSWORD: generate
