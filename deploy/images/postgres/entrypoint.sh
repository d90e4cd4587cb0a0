#!/bin/sh
# Creates the databases on the first start, then runs the server. As in the official image, the superuser is postgres, and the SQL
# files in /docker-entrypoint-initdb.d run before any client can connect.
set -eu

: "${POSTGRES_PASSWORD:?is required: set POSTGRES_PASSWORD}"
scripts=${POSTGRES_SCRIPTS:-/docker-entrypoint-initdb.d}

if [ ! -s "$PGDATA/PG_VERSION" ]; then
  # An interrupted start leaves no incomplete database.
  new=$PGDATA.new
  rm -rf "$new"
  initdb -D "$new" --data-checksums --username=postgres --auth-local=peer --auth-host=scram-sha-256 --encoding=UTF8 --locale=C.UTF-8 >/dev/null
  printf 'host all all all scram-sha-256\n' >>"$new/pg_hba.conf"
  sockets=$(mktemp -d)
  pg_ctl -D "$new" -s -w -l "$sockets/log" -o "-c listen_addresses='' -c unix_socket_directories='$sockets'" start
  for script in "$scripts"/*.sql; do
    [ ! -e "$script" ] || psql -h "$sockets" -U postgres -X -q -v ON_ERROR_STOP=1 -f "$script" postgres
  done
  pg_ctl -D "$new" -s -w stop
  rm -r "$sockets"
  [ ! -d "$PGDATA" ] || rmdir "$PGDATA"
  mv "$new" "$PGDATA"
fi

exec postgres -c listen_addresses='*' "$@"
