#!/usr/bin/env bash
# Usage: machine.sh FOLDER NAME ADDRESS CGROUP VOLUME_COUNT
# One machine of the cluster: a containerd and a kubelet, with their own mounts and host name. FOLDER has their settings.
set -euo pipefail
folder=$1 name=$2 address=$3 cgroup=$4 volume_count=$5
export folder cgroup

hostname "$name"
mount -n -t tmpfs -o mode=755 none /run
mount -n -t tmpfs -o mode=755 none /var/log
# This is the machine's disk. It takes memory only for its files.
mount -n -t tmpfs -o mode=755,size=60g none /var/lib
# containerd must see the volumes that the kubelet mounts.
mount -n --make-shared /run
mount -n --make-shared /var/lib
seq -f /var/lib/volumes/%g "$volume_count" | xargs mkdir -p

# runc needs some cgroups. It creates them below its own, and sees none that limits memory or processors.
# shellcheck disable=SC2016
unshare --mount --propagation unchanged bash -euc '
  for point in $(findmnt --list --noheadings --output TARGET --types cgroup,cgroup2); do
    if [ -d "$point/$cgroup" ]; then
      mount -n -o remount,bind,rw "$point"
      echo $$ >"$point/$cgroup/cgroup.procs"
    else
      umount -n "$point"
    fi
  done
  exec containerd --config "$folder/containerd.toml"' >"$folder/containerd.log" 2>&1 &

# By default, a kubelet writes these settings of the whole host. With protectKernelDefaults it only compares them, and
# it reads these files instead.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p /run)
  echo "${setting#*=}" >"$file"
  mount -n --bind "$file" "/proc/sys/${setting%=*}"
done

timeout 60 bash -c 'until [ -S "$folder/containerd.sock" ]; do sleep 0.1; done'
exec kubelet --config "$folder/kubelet.json" --kubeconfig "$folder/../kubeconfig" --node-ip "$address" \
  --housekeeping-interval 1m
