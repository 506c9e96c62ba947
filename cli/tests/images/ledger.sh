#!/bin/sh
# A table of numbered rows in SQLite, or in PostgreSQL if PGDATA is set. `ledger.sh serve` starts the database and a web
# server, which runs this file as a CGI script for the queries insert=ROW, delete=ROW, rows, verify, release, settings,
# page=public and page=private. A page is unique, names its visitor, and may be cached unless it is private.
# With DATABASE set, it is a web tier that passes the queries on to that host, and does not start with a broken SECRET.
set -eu

sql() {
    if [ -n "${PGDATA:-}" ]; then
        psql -XAtq -c "$1"
    else
        sqlite3 -bail -cmd '.timeout 5000' /data/ledger.db "pragma synchronous = full; $1"
    fi
}

serve() {
    if [ -n "${DATABASE:-}" ]; then
        [ "$SECRET" != broken ]
        exec httpd -f -p 8080 -h /www
    fi
    table='create table if not exists ledger (id bigint primary key, body text)'
    if [ -z "${PGDATA:-}" ]; then
        sql "pragma journal_mode = $JOURNAL_MODE; $table"
        exec httpd -f -p 8080 -h /www
    fi
    # The port opens only once the database accepts commits.
    { until sql "$table" 2>/dev/null; do sleep 0.3; done && exec httpd -f -p 8080 -h /www; } &
    exec /start
}

verify() {
    if [ -n "${PGDATA:-}" ]; then
        pg_amcheck --install-missing --heapallindexed --relation='public.ledger*'
    else
        sql 'pragma integrity_check' | grep -x ok
    fi
}

settings() {
    echo "$RELEASE ${SECRET:-} ${SETTING:-}"
}

pass_on() {
    [ "$QUERY_STRING" != settings ] || settings
    timeout 10 wget -qO- "http://$DATABASE:8080/cgi-bin/ledger?$QUERY_STRING"
}

answer() {
    if [ -n "${DATABASE:-}" ]; then
        pass_on
        return
    fi
    row=${QUERY_STRING#*=}
    case "$QUERY_STRING" in
    insert=*) sql "insert into ledger values ($row, '$(printf '%0500d' "$row")')" ;;
    delete=*) sql "delete from ledger where id = $row" ;;
    rows) sql 'select id from ledger where id = cast(body as bigint)' ;;
    verify) verify ;;
    release) echo "$RELEASE" ;;
    settings) settings ;;
    page=*) echo "$RELEASE $(cat /proc/sys/kernel/random/uuid) ${HTTP_COOKIE:-${HTTP_AUTHORIZATION:-${HTTP_FROM:-anonymous}}}" ;;
    *) return 1 ;;
    esac
}

[ "${1:-}" != serve ] || serve
status='200 OK'
body=$(answer 2>&1) || status='500 Internal Server Error'
printf 'Status: %s\r\n' "$status"
case "$QUERY_STRING" in
page=public*) printf 'Cache-Control: public, max-age=3600\r\n' ;;
page=private*) printf 'Cache-Control: private, max-age=3600\r\n' ;;
esac
printf 'Content-Length: %s\r\n\r\n%s' "${#body}" "$body"
