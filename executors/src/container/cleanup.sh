# shellcheck shell=sh disable=SC2086 # Lists of ids are split into words on purpose.
# Waits until it reads `remove` or its input closes, then removes the containers, secrets and network of one attempt.
engine=$1 attempt=$2 at_once=$3 folder=${4-} client=''
trap '' HUP INT PIPE QUIT TERM
while read -r line && [ "$line" != remove ]; do client=$line; done

# A call that is under way could create a container after the removal.
polls=0
while [ "$client" ] && grep -qsF -e "$attempt" "/proc/$client/cmdline" && [ $((polls += 1)) -le 600 ]; do
  sleep 0.1
done

remove() {
  names=$("$engine" ps --all --filter "label=orc.attempt=$attempt" --format '{{.Names}}') || return
  writers='' chowns=''
  for name in $names; do
    case $name in "$attempt"_chown*) chowns="$chowns $name" ;; *) writers="$writers $name" ;; esac
  done
  [ -z "$writers" ] || "$engine" rm --force --volumes $at_once $writers || return
  # These containers were created in advance. They give the script's files back to the worker's user.
  for name in $chowns; do "$engine" start --attach "$name"; done
  [ -z "$chowns" ] || "$engine" rm --force --volumes $at_once $chowns || return
  # Only podman has this option, and secrets.
  if [ "$at_once" ]; then
    names=$("$engine" secret ls --format '{{.Name}}') || return
    secrets=$(echo "$names" | grep "^${attempt}_")
    [ -z "$secrets" ] || "$engine" secret rm $secrets || return
  fi
  networks=$("$engine" network ls --quiet --filter "label=orc.attempt=$attempt") || return
  [ -z "$networks" ] || "$engine" network rm $networks
}

status=1
for pause in 0 1 2 4 8; do
  sleep $pause
  remove </dev/null >/dev/null && status=0 && break
done

# The worker could not remove another user's files until now. It keeps the folder only if the attempt still runs.
echo
read -r line && [ "$line" = keep ] && folder=''
[ -z "$folder" ] || rm -rf -- "$folder" || { chmod -R u+rwX -- "$folder"; rm -rf -- "$folder"; }
exit $status
