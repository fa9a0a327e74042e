#!/bin/sh
# Usage: work NAME [held|forever]
# Records the beginning and the end of a piece of work. Held work waits until the test unlocks the gate.
set -e
here=${0%/*}
echo "begin $FORM $1 $ORC_ATTEMPT_TOKEN" >>"$here/records"
case ${2-} in
  held) flock --shared "$here/gate" true ;;
  forever) sleep 3600 ;;
esac
echo "end $FORM $1 $ORC_ATTEMPT_TOKEN" >>"$here/records"
