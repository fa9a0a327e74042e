# shellcheck shell=sh
# Runs in a script's container. Sends SIGTERM to each process once, and waits until all have exited.
# Only in the container's own process namespace is the parent invisible. Elsewhere, -1 would reach other programs.
[ "$PPID" = 0 ] || exit 1
kill -s TERM -- -1
# Without an init process, the script itself is the first process, which -1 leaves out.
[ "$1" = init ] || kill -s TERM 1

is_busy() {
  for process in /proc/[0-9]*; do
    case $process in /proc/1 | "/proc/$$") continue ;; esac
    read -r stat <"$process/stat" || continue
    case ${stat##*) } in [ZX]*) ;; *) return 0 ;; esac
  done
  return 1
}
# A process can fork and exit during a search, so the last search is repeated.
while is_busy || is_busy; do sleep 0.1 || sleep 1; done
exit 0
