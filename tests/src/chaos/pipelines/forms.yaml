# One workflow for each form. Its `x-` fields name the work that its scripts must record with work.sh:
#   x-before   has ended when the fault hits
#   x-held     has begun when the fault hits, and ends afterwards unless the run is cancelled
#   x-cleanup  has begun when the fault hits, and ends afterwards in any case
#   x-stopped  has begun when the fault hits, and never ends
#   x-after    is done after the fault, unless the run is cancelled
#   x-always   is done after the fault in any case
# A workflow with `x-late` starts just before the fault, because it waits for a time or behind other work.
---
name: workspace
x-before: write
x-held: a b
x-after: read
workspace: { name: shared, keep: 1s }
steps:
  - run: echo read >note; work write
  - { foreach: { items: [a, b] }, env: { ITEM: "${{ item }}" }, run: test -f note; work $ITEM held; touch $ITEM }
  - run: ls a b; work $(cat note)
---
# The proxy holds files that consist of `up` on their way to a node, and those of `down` on their way back.
name: artifacts
x-before: pack-up pack-down
x-after: got-up got-down
steps:
  - { id: up, run: yes | openssl enc -chacha20 -nosalt -pbkdf2 -k up | LC_ALL=C sed '0~16s/^/up\nup\nup\n/' | head -c 2M >file; work pack-up, artifacts: { file: file } }
  - { id: down, run: yes | openssl enc -chacha20 -nosalt -pbkdf2 -k down | LC_ALL=C sed '0~16s/^/down\ndown\ndown\n/' | head -c 2M >file; work pack-down, artifacts: { file: file } }
  - { needs: [up], files: [up.file], run: yes | openssl enc -chacha20 -nosalt -pbkdf2 -k up | LC_ALL=C sed '0~16s/^/up\nup\nup\n/' | head -c 2M | cmp - file; work got-up }
  - { needs: [down], files: [down.file], run: yes | openssl enc -chacha20 -nosalt -pbkdf2 -k down | LC_ALL=C sed '0~16s/^/down\ndown\ndown\n/' | head -c 2M | cmp - file; work got-down }
---
name: cache
x-before: fill-up fill-down
x-after: hit-up hit-down
steps:
  - { id: up, cache: &up { key: up, paths: [cached], relocatable: true }, run: yes | openssl enc -chacha20 -nosalt -pbkdf2 -k up | LC_ALL=C sed '0~16s/^/up\nup\nup\n/' | head -c 2M >cached; work fill-up }
  - { id: down, cache: &down { key: down, paths: [cached], relocatable: true }, run: yes | openssl enc -chacha20 -nosalt -pbkdf2 -k down | LC_ALL=C sed '0~16s/^/down\ndown\ndown\n/' | head -c 2M >cached; work fill-down }
  - { needs: [up], cache: *up, run: yes | openssl enc -chacha20 -nosalt -pbkdf2 -k up | LC_ALL=C sed '0~16s/^/up\nup\nup\n/' | head -c 2M | cmp - cached; work hit-up }
  - { needs: [down], cache: *down, run: yes | openssl enc -chacha20 -nosalt -pbkdf2 -k down | LC_ALL=C sed '0~16s/^/down\ndown\ndown\n/' | head -c 2M | cmp - cached; work hit-down }
---
name: templates
x-before: prepare
x-held: unit
x-after: unit-passed
templates:
  check:
    inputs: { suite: string }
    steps:
      - run: work prepare
      - { id: test, env: { SUITE: "${{ inputs.suite }}" }, run: work $SUITE held; echo verdict=$SUITE-passed >$ORC_OUTPUT }
    outputs: { verdict: steps.test.outputs.verdict }
steps:
  - { id: check, uses: check, with: { suite: unit } }
  - { env: { VERDICT: "${{ steps.check.outputs.verdict }}" }, run: work $VERDICT }
---
name: containers
x-held: inside
x-after: outside
workspace: { name: shared, keep: 1s }
steps:
  # Hard links bring the records and the gate into the container.
  - run: ln -f "$(dirname "$(command -v work)")"/* .
  - image: TEST_IMAGE
    services: { db: { image: TEST_IMAGE, command: [sleep, "3600"], ready: "true" } }
    run: ./work inside held; getent hosts db >address
  - run: test -s address; work outside
---
name: repeat
x-before: round-x
x-held: round-xx
x-after: round-xxx
steps:
  - repeat: { until: output.tally == 'xxx', max: 5 }
    env: { TALLY: "${{ repeat.index == 0 ? 'x' : repeat.previous.tally + 'x' }}" }
    run: work round-$TALLY $([ $TALLY = x ] || echo held); echo tally=$TALLY >$ORC_OUTPUT
---
name: join
x-before: fast
x-held: slow
x-stopped: loser
x-after: fast-slow
steps:
  - id: race
    join: 2
    parallel: [{ id: fast, run: work fast }, { id: slow, run: work slow held }, { run: work loser forever }]
  - { env: { WINNERS: "${{ steps.race.outputs.winners.join('-') }}" }, run: work $WINNERS }
---
name: stop-block
x-held: decide
x-stopped: sibling
x-after: next
steps:
  - steps:
      - { id: sibling, run: work sibling forever }
      - { id: decide, run: work decide held }
      - { needs: [decide], stop: { as: completed } }
      - { needs: [sibling], run: work never }
  - run: work next
---
# The inner block has been stopped, and the handler of the outer one is under way.
name: on-failure
x-before: try
x-cleanup: handler
x-after: next
steps:
  - continueOnError: true
    steps: [{ steps: [{ run: work try }, { stop: { as: failed } }, { run: work never }] }]
    retry: 1
    onFailure: [{ run: work handler held }]
  - run: work next
---
name: block-retry
x-before: first failing first
x-held: second
x-always: finally
workspace: { name: shared, keep: 1s }
steps:
  - retry: { limit: 2, delay: 100ms }
    steps:
      - run: work first
      - run: if mkdir tried; then work failing; exit 1; fi; work second held
    onFailure: [{ run: work never }]
finally: [{ run: work finally }]
---
# A step fails if the other one holds the lock.
name: concurrency
x-held: alone
x-after: alone
x-step: &step { concurrency: { group: one, limit: 1 }, run: flock --nonblock "$(command -v work)" work alone held }
steps:
  - parallel: [*step, *step]
---
# The test plays `early` before the fault, and `late` after it.
name: manual
x-held: main early
x-after: late
steps:
  - { id: early, manual: true, run: work early held }
  - { id: late, manual: true, run: work late }
  - { id: unplayed, manual: true, run: work never }
  - run: work main held
---
name: vars
x-before: count-0
x-held: count-1
x-after: count-2
vars: { count: 0 }
steps:
  - { env: &env { COUNT: "${{ vars.count }}" }, run: echo count=$((COUNT + 1)) >$ORC_VARS; work count-$COUNT }
  - { env: *env, run: echo count=$((COUNT + 1)) >$ORC_VARS; work count-$COUNT held }
  - { env: *env, run: work count-$COUNT }
---
# One event has been taken when the fault hits, and one has not.
name: since-run
x-held: got-one
x-after: got-two
steps:
  - emit: { type: parcel.sent, data: one }
  - emit: { type: parcel.sent, data: two }
  - { id: first, wait: { event: parcel.sent, since: run } }
  - { env: { PARCEL: "${{ steps.first.outputs.data.data }}" }, run: work got-$PARCEL held }
  - { id: second, wait: { event: parcel.sent, since: run } }
  - { env: { PARCEL: "${{ steps.second.outputs.data.data }}" }, run: work got-$PARCEL }
---
# A first burst of events starts the run. A second burst is pending when the fault hits.
name: debounce
x-held: push-3
x-always: push-6
triggers: { event: [{ type: code.pushed, debounce: PERIOD }] }
steps:
  - { env: { PUSH: "${{ trigger.event.data.data }}" }, run: work push-$PUSH held }
---
# This task occupies the only slot of its worker, so the tasks of `fairness` queue up.
name: bottleneck
x-held: first
steps:
  - { labels: { pool: narrow }, fairness: { key: large }, run: work first held }
---
name: fairness
x-late: true
x-after: large large large large small
x-large: &large { labels: { pool: narrow }, fairness: { key: large }, run: work large }
steps:
  - parallel: [*large, *large, *large, *large, { labels: { pool: narrow }, fairness: { key: small }, run: work small }]
---
name: rate-limit
x-late: true
x-before: call
x-after: call
x-call: &call { rateLimit: { key: api, limit: 1, per: PERIOD }, run: work call }
steps:
  - parallel: [*call, *call]
---
name: repeat-pause
x-late: true
x-before: poll
x-after: poll
steps:
  - { repeat: { until: repeat.index == 1, every: PERIOD }, run: work poll }
