# Runs on a lab host. It reads the password from standard input, and prints nothing if the database accepts it already.
set -eu
IFS= read -r PGPASSWORD
export PGPASSWORD LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive
logs_in() { psql --host=127.0.0.1 --username=lab --command=''; }

if logs_in 2>/dev/null; then exit; fi
apt-get update --quiet
apt-get install --quiet --yes --no-install-recommends postgresql
systemctl start postgresql
# With the argument `shared`, the lab's other hosts can connect too.
if [ "${1:-}" = shared ]; then
  pg_conftool set listen_addresses '*'
  for file in /etc/postgresql/*/main/pg_hba.conf; do echo 'host lab lab samenet scram-sha-256' >> "$file"; done
  systemctl restart postgresql
fi
# Migrations often create extensions, which requires a superuser.
runuser --user=postgres -- psql --set=ON_ERROR_STOP=1 --set=VERBOSITY=terse <<'SQL'
\getenv password PGPASSWORD
SELECT 'CREATE ROLE lab LOGIN SUPERUSER' WHERE to_regrole('lab') IS NULL \gexec
ALTER ROLE lab PASSWORD :'password';
SELECT 'CREATE DATABASE lab OWNER lab' WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = 'lab') \gexec
SQL
logs_in
