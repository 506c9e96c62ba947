#!/bin/sh
# entrypoint NAME COMMAND...: handles the variables that the catalogue gives to the published image of that name.
set -e
name=$1
shift

# accounts ROOT_PASSWORD DATABASE USER PASSWORD
accounts() {
    echo "create user if not exists root identified by '$1';"
    echo "grant all on *.* to root;"
    echo "create database if not exists $2;"
    [ -z "$3" ] || printf '%s\n' "create user if not exists $3 identified by '$4';" "grant all on $2.* to $3;"
}

case "$name" in
postgres)
    export PGDATA=/var/lib/postgresql/18/docker
    if [ ! -e $PGDATA/PG_VERSION ]; then
        echo "$POSTGRES_PASSWORD" >/tmp/password
        initdb --no-locale --username="$POSTGRES_USER" --pwfile=/tmp/password
        echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
        [ "$POSTGRES_USER" = postgres ] || echo "create database $POSTGRES_USER" | postgres --single postgres
    fi
    exec "$@" -c listen_addresses='*'
    ;;
mariadb)
    install -d -o mysql /run/mysqld
    [ -d /var/lib/mysql/mysql ] || mariadb-install-db --user=mysql --skip-test-db
    accounts "$MARIADB_ROOT_PASSWORD" "$MARIADB_DATABASE" "$MARIADB_USER" "$MARIADB_PASSWORD" >/tmp/init.sql
    exec "$@" --user=mysql --bind-address=0.0.0.0 --skip-name-resolve --init-file=/tmp/init.sql
    ;;
mysql)
    [ -d /var/lib/mysql/mysql ] || "$@" --datadir=/var/lib/mysql --initialize-insecure
    accounts "$MYSQL_ROOT_PASSWORD" "$MYSQL_DATABASE" "$MYSQL_USER" "$MYSQL_PASSWORD" >/tmp/init.sql
    exec "$@" --datadir=/var/lib/mysql --skip-name-resolve --init-file=/tmp/init.sql
    ;;
forgejo)
    mkdir -p custom/conf
    env | sed -nE 's/_0X2E_/./g; s/^FORGEJO__([a-z.]+)__/[\1]\n/p' >custom/conf/app.ini
    printf '[repository]\nSCRIPT_TYPE=sh\n' >>custom/conf/app.ini
    ;;
node-red)
    exec node node_modules/node-red/red.js --userDir /data flows.json "$@"
    ;;
ghost)
    [ -e content/themes ] || cp -r current/content/. content
    ;;
docker-ensure-installed.sh)
    [ -e index.php ] || cp -a /usr/src/wordpress/. .
    [ -s wp-config.php ] || cat >wp-config.php <<'END'
<?php
foreach (['HOST', 'NAME', 'USER', 'PASSWORD'] as $key) define("DB_$key", getenv("WORDPRESS_DB_$key"));
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') $_SERVER['HTTPS'] = 'on';
eval(getenv('WORDPRESS_CONFIG_EXTRA'));
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
END
    ;;
apache2-foreground)
    install -d /run/apache2 /run/lock/apache2
    # shellcheck source=/dev/null
    . /etc/apache2/envvars
    exec apache2 -DFOREGROUND
    ;;
esac
exec "$@"
