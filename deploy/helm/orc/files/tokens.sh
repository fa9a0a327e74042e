# Usage: token NAME FILE ROLE...
# Writes the Secret NAME-token. With the cluster key, `orc token create` repeats its token while that is valid.
token() {
  name=$1 file=/tmp/$2
  shift 2
  until orc token create "$name" "$@" --ttl never --export --cluster-key /run/secrets/orc/cluster.pem >"$file"; do
    sleep 2
  done
  case $(api PATCH "secrets/$name-token?fieldManager=orc&force=true" "$(secret "$name-token" "$file")") in
    200 | 201) echo "Wrote the Secret $name-token" ;;
    *) refused "write the Secret $name-token" ;;
  esac
}
