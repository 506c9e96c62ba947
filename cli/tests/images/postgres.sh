#!/bin/sh
set -e
if [ ! -e /data/PG_VERSION ]; then
    initdb --data-checksums --auth=trust --no-locale
fi
echo 'host all all all trust' >/data/pg_hba.conf
exec postgres -c listen_addresses='*' -c unix_socket_directories=/tmp -c jit=off
