# Runs on the lab host that has PostgreSQL. It creates the extensions that its arguments name, and prints nothing if all exist.
set -eu
export LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive
cd /
sql() { echo "$1" | runuser --user=postgres -- psql --set=ON_ERROR_STOP=1 --set=name="$name" --tuples-only --no-align lab; }

for name; do
  case $name in
    '' | *[!a-z0-9_-]*) echo "lab_postgresql_extensions: '$name' is not the name of an extension, such as postgis." >&2; exit 1 ;;
    postgis*) package=postgis-3 ;;
    vector) package=pgvector ;;
    *) package=$(echo "$name" | tr _ -) ;;
  esac
  if [ "$(sql "SELECT 1 FROM pg_extension WHERE extname = :'name'")" ]; then continue; fi
  if [ ! "$(sql "SELECT 1 FROM pg_available_extensions WHERE name = :'name'")" ]; then
    version=$(sql "SELECT current_setting('server_version_num')::int / 10000")
    apt-get update --quiet
    apt-get install --quiet --yes --no-install-recommends "postgresql-$version-$package"
  fi
  sql 'CREATE EXTENSION :"name" CASCADE'
done
