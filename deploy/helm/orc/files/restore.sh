# The arguments go to `orc cluster restore`. Without any, a person runs that command in this pod.
# The pod of an earlier Job may still be ending. Some volumes have no locks.
exec 9<.
flock 9 || true
if [ -e data/identity.toml ]; then
  echo "error: nothing was restored, because the claim $CLAIM already has a cluster's data." \
    "Set restore.into to a name that you have never used" >&2
  exit 1
fi
# A killed restore leaves this folder.
[ ! -e data/restoring ] || rm -r data
if [ $# = 0 ]; then
  until [ -e data/identity.toml ] && [ ! -e orc.backup ]; do sleep 1; done
  # The end of this script would cut off that person's command.
  sleep 5
else
  orc cluster restore "$@" --data-dir data --cluster-key /run/secrets/orc/cluster.pem
fi
# The nodes read the key from its Secret.
rm -f data/cluster.pem
echo "The backup is restored into the claim $CLAIM"
