# shellcheck shell=sh
# Waits until the worker dies, then kills the processes of one attempt and removes its folder.
# The rules for which processes belong to an attempt are those of tree.rs. groups.rs describes the record.
folder=$1 record=${2-} marker='' group=''
trap '' HUP INT QUIT TERM
while IFS= read -r line; do marker=${line% *} group=${line##* }; done

# Stop all processes before killing any. A stopped process cannot fork, and its children keep their parent.
members=' ' known='' boot=''
read -r boot </proc/sys/kernel/random/boot_id
while [ "$marker" ] && [ "$members" != "$known" ]; do
  known=$members
  marked=$(grep -lsF -e "$marker" /proc/[0-9]*/environ)
  for process in /proc/[0-9]*; do
    pid=${process#/proc/} belongs=
    case $members in *" $pid "*) continue ;; esac
    read -r stat <"$process/stat" || continue
    # shellcheck disable=SC2086 # The fields after the name are the state, the parent and the group.
    set -- ${stat##*) }
    [ $# -gt 3 ] || continue
    [ "$3" = "$group" ] && belongs=yes
    case $members in *" $2 "*) belongs=yes ;; esac
    case $marked in *"$process/environ"*) belongs=yes ;; esac
    [ "$belongs" ] || continue
    if kill -s STOP "$pid"; then
      members="$members$pid "
    elif [ -f "$record" ] && [ "$3" = "$pid" ]; then
      echo "$boot $3 ${20}" >>"$record"
    fi
  done
done
for pid in $members; do kill -s KILL "$pid"; done
rm -rf -- "$folder" || { chmod -R u+rwX -- "$folder"; rm -rf -- "$folder"; }
