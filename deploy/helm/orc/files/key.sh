# Creates the cluster key once. The ConfigMap orc-has-key remembers that, because a second key would make the stored
# secrets unreadable. This Job has no right to read or change a Secret.
said=$(orc cluster key new /tmp/cluster.pem 2>&1) || { echo "$said" >&2; exit 1; }
mode=
for marker in orc-has-key orc-has-own-key; do
  case $(api GET configmaps/$marker) in
    200) mode="?dryRun=All" ;;
    404) ;;
    *) refused "read the ConfigMap $marker" ;;
  esac
done
case $(api POST "secrets$mode" "$(secret orc-cluster-key /tmp/cluster.pem)")$mode in
  201) echo "Created the Secret orc-cluster-key" ;;
  409*) echo "The Secret orc-cluster-key exists" ;;
  201*)
    echo "error: the Secret orc-cluster-key is missing, but this cluster had a key. Set clusterKey.existingSecret," \
      "or create the Secret from your copy of cluster.pem. For a new cluster on new claims, delete the ConfigMaps" \
      "orc-has-key and orc-has-own-key instead" >&2
    exit 1
    ;;
  *) refused "create the Secret orc-cluster-key" ;;
esac
case $(api POST configmaps '{"metadata":{"name":"orc-has-key"}}') in
  201 | 409) ;;
  *) refused "create the ConfigMap orc-has-key" ;;
esac
