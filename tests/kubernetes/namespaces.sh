#!/usr/bin/env bash
# Usage: namespaces.sh FOLDER ADDRESS SERVICE_NETWORK MACHINE_ADDRESS...
# The first process of the cluster's network, mount and PID namespaces. It ends when its stdin closes, and the kernel
# then ends all other processes and mounts. The network has no link to the host, and no default route.
set -euo pipefail
folder=$1 address=$2 services=$3
[ $$ = 1 ] || { echo "error: $0 must be the first process of new namespaces" >&2; exit 2; }

mount -n -t tmpfs -o mode=755 none /run
mount -n -t tmpfs -o mode=755 none /var/lib

# Only the settings of this network can be changed from here.
mount -n --bind /proc/sys /proc/sys
mount -n --bind /proc/sys/net /proc/sys/net
mount -n -o remount,bind,ro /proc/sys
for point in $(findmnt --list --noheadings --output TARGET --submounts /sys); do
  mount -n -o remount,bind,ro "$point"
done

printf 'nameserver %s\nsearch cluster.local\noptions ndots:5\n' "$address" >"$folder/resolv.conf"
resolver=$(realpath -m /etc/resolv.conf)
[[ $resolver != /run/* ]] || install -D /dev/null "$resolver"
mount -n --bind "$folder/resolv.conf" "$resolver"

ip link set lo up
for one in "$address" "${@:4}"; do ip address add "$one/32" dev lo; done
# Without a route, a call to a Service would fail before kube-proxy's rules see it.
ip route add "$services" dev lo src "$address"
echo 1 >/proc/sys/net/ipv4/ip_forward

echo ready
# While bash waits, it also reaps the orphans of the namespace.
cat >/dev/null
exit
