#!/usr/bin/env bash
# Backs up PostgreSQL with pgBackRest and restores it, with the variables that `bocage bucket create` prints.
# Run it as the user postgres.
set -euo pipefail
work=$(mktemp -d)
cd "$work"
versions=(/usr/lib/postgresql/*/bin)
export PATH=${versions[-1]}:$PATH PGHOST=$work PGDATA=$work/data PGBACKREST_CONFIG=$work/pgbackrest.conf

# pgBackRest speaks only HTTPS, and the demo's endpoint is plain.
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout tls.key -out tls.crt 2>/dev/null
socat OPENSSL-LISTEN:5443,bind=127.0.0.1,fork,reuseaddr,nodelay,verify=0,cert=tls.crt,key=tls.key \
    "TCP:${AWS_ENDPOINT_URL#*//},nodelay" &>socat.log &
trap 'kill $!; pg_ctl -s stop -m immediate || true; rm -r "$work"' EXIT
cat >"$PGBACKREST_CONFIG" <<END
[global]
repo1-type=s3
repo1-path=/pgbackrest
repo1-s3-uri-style=path
repo1-s3-endpoint=127.0.0.1:5443
repo1-storage-verify-tls=n
repo1-s3-region=$AWS_REGION
repo1-s3-bucket=$BUCKET_NAME
repo1-s3-key=$AWS_ACCESS_KEY_ID
repo1-s3-key-secret=$AWS_SECRET_ACCESS_KEY
repo1-bundle=y
repo1-retention-full=1
compress-type=lz4
start-fast=y
lock-path=$work
log-level-file=off
[main]
pg1-path=$PGDATA
pg1-socket-path=$work
END
backrest='pgbackrest --stanza=main'
initdb --no-locale --no-sync --auth=trust >/dev/null
printf '%s\n' "listen_addresses = ''" "unix_socket_directories = '$work'" 'archive_mode = on' \
    "archive_command = '$backrest archive-push %p'" >>data/postgresql.conf
pg_ctl -s -l log start
$backrest stanza-create
psql -qc 'create table t as select md5(n::text) from generate_series(1, 200000) n'
# The second backup expires the first.
$backrest backup --type=full
$backrest backup --type=full
psql -qc "insert into t values ('only in the archived log')"
$backrest check
pg_ctl -s stop -m immediate

rm -r data
$backrest restore
pg_ctl -s -l log start
while [[ $(psql -Atc 'select pg_is_in_recovery()') == t ]]; do sleep 0.2; done
[[ $(psql -Atc 'select count(*) from t') == 200001 ]]
