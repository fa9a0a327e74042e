# Usage: api METHOD PATH [JSON]
# Calls the API server within this namespace, and prints the status. The body is not among curl's arguments.
api() {
  account=/var/run/secrets/kubernetes.io/serviceaccount host=$KUBERNETES_SERVICE_HOST type=application/json
  case $host in *:*) host="[$host]" ;; esac
  [ "$1" != PATCH ] || type=application/apply-patch+yaml
  echo "Authorization: Bearer $(cat $account/token)" >/tmp/header
  printf %s "${3:-}" | curl --silent --show-error --max-time 30 --request "$1" --cacert $account/ca.crt \
    --header @/tmp/header --header "Content-Type: $type" --data-binary @- --output /tmp/answer --write-out '%{http_code}' \
    "https://$host:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$(cat $account/namespace)/$2"
}

refused() {
  echo "error: Kubernetes did not $1: $(cat /tmp/answer)" >&2
  exit 1
}

# Usage: secret NAME FILE
secret() {
  printf '{"apiVersion":"v1","kind":"Secret","metadata":{"name":"%s"},"data":{"%s":"%s"}}' "$1" "${2##*/}" "$(base64 -w 0 "$2")"
}
