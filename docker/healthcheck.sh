#!/bin/sh
# The health check of the images. A node is healthy if it is ready, and a worker while it runs.
# Arguments such as --live are passed to `orc healthcheck`.

# The arguments of a process and its variables, one on each line.
lines() { tr '\0' '\n' 2>/dev/null <"$process/$1"; }
flag() { lines cmdline | sed -n -e "s/^--$1=//p" -e "/^--$1\$/{n;p;}"; }
variable() { lines environ | sed -n "s/^$1=//p"; }
first() { grep -m 1 .; }

# Prints the settings of a node's address, the strongest first.
addresses() {
  flag listen
  flag set | sed -n 's/^listen=//p'
  variable ORC_LISTEN
  file=$({ flag config; variable ORC_CONFIG; } | first) &&
    (cd "$process/cwd" && sed -n "s/^[[:space:]]*listen *= *[\"']\([^\"']*\).*/\1/p" "$file")
  echo 127.0.0.1:7420
}

has_worker=
for process in /proc/[0-9]*; do
  read -r name 2>/dev/null <"$process/comm" || continue
  [ "$name" = orc ] || continue
  case $(lines cmdline | grep -m 1 -x -e server -e worker) in
    server)
      address=$(addresses | first | sed -e 's/^0\.0\.0\.0:/127.0.0.1:/' -e 's/^\[::\]:/[::1]:/')
      ORC_ADDR=${ORC_ADDR:-$address} exec orc healthcheck "$@"
      ;;
    worker) has_worker=yes ;;
  esac
done
[ "$has_worker" ] || exec orc healthcheck "$@"
