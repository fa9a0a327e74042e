# A rolling update ignores the disruption budget, so this node stays while the majority depends on it. One or two
# voters always depend on it. Without an address for orc-ready, all nodes are stopping.
is_needed() {
  curl -sf -m 2 -o /dev/null http://127.0.0.1:7420/readyz && getent hosts orc-ready >/dev/null &&
    timeout 8 orc --local /var/lib/orc/data cluster status | tr '\n' ' ' |
    grep -Ev ' (1/1|2/2) voters up, . needed[^a-z]*leader' | grep -q 'Cannot lose another node'
}
end=$(($(date +%s) + $1))
while [ "$(date +%s)" -lt $end ] && is_needed; do sleep 2; done
# A leader hands over first. During the pause, the other nodes and the Service stop sending calls here, and
# clients return to the node that restarted before this one.
set -- $(curl -s -m 2 -o /dev/null -w '%header{orc-node} %header{orc-leader}' http://127.0.0.1:7420/healthz)
[ $# = 2 ] && [ "$1" = "$2" ] && timeout 8 orc --local /var/lib/orc/data cluster transfer-leader
sleep 5
