# shellcheck shell=sh
# The script of every generated step. It does what $JOB says, and records its beginning and end in $folder/trace.
read -r role step form who at _ <<END
$JOB
END
trap 'echo "end $ORC_TASK_ID $?" >>"$folder/trace"' EXIT
trap 'sleep 0.1; exit 1' TERM

mark=mark-$step-$at-$who
[ "$role" != Work ] || echo "mark=$mark" >>"$ORC_OUTPUT"
echo "$mark" >report
printf 'no line break after %s' "$mark"
printf %s "${SEEN:-}" >"${folder:?}/$ORC_TASK_ID"
echo "begin $ORC_TASK_ID $JOB" >>"$folder/trace"

# The oldest run is the slowest, so that newer runs overtake it.
[ "$role $who" != "Work r0" ] || sleep 0.3
case "$role $form $at" in
  "Work Hangs "*) for _ in $(seq 120); do sleep 0.5; done ;;
  "Work Flaky "*) [ "$ORC_ATTEMPT" -gt 1 ] ;;
  "Work Fails "* | "Work Picky "*[b1]* | Backup*) exit 1 ;;
esac
