#!/bin/sh
# Runs Debian's MariaDB or WordPress with the variables and paths that examples/wordpress uses.
set -e
if [ -n "$MARIADB_DATABASE" ]; then
    install -d -o mysql /run/mysqld
    [ -d /var/lib/mysql/mysql ] || mariadb-install-db --user=mysql --skip-test-db
    cat >/tmp/init.sql <<END
create database if not exists $MARIADB_DATABASE;
grant all on $MARIADB_DATABASE.* to $MARIADB_USER identified by '$(cat "$MARIADB_PASSWORD_FILE")';
END
    exec mariadbd --user=mysql --bind-address=0.0.0.0 --skip-name-resolve --init-file=/tmp/init.sql
fi
cd /var/www/html
if [ ! -e wp-config.php ]; then
    tar -C /usr/share/wordpress -ch --ignore-failed-read --owner=www-data --exclude=wp-config.php --exclude=.htaccess . | tar -x
    cat >wp-config.php <<END
<?php
foreach (['HOST', 'NAME', 'USER'] as \$key) define("DB_\$key", getenv("WORDPRESS_DB_\$key"));
define('DB_PASSWORD', trim(file_get_contents(getenv('WORDPRESS_DB_PASSWORD_FILE'))));
define('WP_HTTP_BLOCK_EXTERNAL', true);
\$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
END
fi
install -d /run/apache2 /run/lock/apache2
# shellcheck source=/dev/null
. /etc/apache2/envvars
exec apache2 -DFOREGROUND
