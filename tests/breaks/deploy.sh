# The deployment under test. It records its begin, its end and any signal in a log outside the cluster.
set -eu
target=$(cat target)
commit=$(git rev-parse HEAD)
seconds=$(cat seconds)

note() { echo "$1 $target $commit $WORKER $$ $seconds $(date +%s.%N)" >>"$OUTSIDE/scripts.log"; }
for signal in HUP INT PIPE QUIT TERM; do trap "note SIG$signal; exit 1" $signal; done

note begin
echo "deploying $commit"
# The shell would delay its traps until a command in the foreground has ended.
sleep "$seconds" &
wait $!
echo "$commit" >"$OUTSIDE/$target.target"
echo "deployed $commit"
note end
