#!/usr/bin/env bash
# Usage: deploy/helm/manifests.sh [FOLDER]
# Generates the manifests of deploy/kubernetes from the chart. Needs Helm.
set -euo pipefail
here=$(dirname "$0")
folder=${1:-$here/../kubernetes}
version=$(sed -n 's/^appVersion: //p' "$here/orc/Chart.yaml")

# kustomization.yaml sets the namespace.
generate() {
  {
    echo "# $2 docs/operations/kubernetes.md has the steps."
    echo "# deploy/helm/manifests.sh generates this file from the chart."
    helm template orc "$here/orc" --namespace orc --kube-version 1.34.0 --values "$here/manifests.yaml" \
      --show-only "templates/$1" "${@:3}" | sed -e 1d -e '/^# Source: /d' -e '/^  namespace: "orc"$/d' -e '/^$/d'
  } >"$folder/$1"
}

generate nodes.yaml "The nodes."
generate network.yaml "The addresses of the nodes."
generate workers.yaml "Workers, which start as soon as the Secret orc-worker exists."
generate agents.yaml "A worker for agents and sandboxed scripts." --set "agents.image=registry.example.com/orc-agents:$version"
generate bridge.yaml "One bridge. Set its \`args\` and the variable of its credential."
generate restore.yaml "The first node's claim, and a pod in which you restore a backup. Name the image of your nodes." \
  --set "image=registry.example.com/orc:$version,restore.backup=by-hand,restore.into=new"
# Without Helm, a restore uses a new namespace, so the names need not differ from earlier ones.
sed -i.old -e 's/new-orc-0/data-orc-0/' -e 's/name: "new"/name: data/' -e 's/orc-restore-[0-9a-f]*/orc-restore/' "$folder/restore.yaml"
rm "$folder/restore.yaml.old"
