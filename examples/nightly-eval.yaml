# Evaluates a model every night with one task per shard and stores the score. A child workflow publishes a good model.
# Needs workers that offer run, evaluate_shard (on machines with the label gpu) and aggregate_scores.
name: Nightly eval
triggers:
  cron: [{ schedule: "0 3 * * *", timezone: Europe/Berlin, overlap: skip }]
timeout: 8h
inputs:
  threshold: { type: number, default: 0.85 }
steps:
  - id: shards
    run: python list_shards.py >> "$ORC_OUTPUT"        # shards=["a","b","c"]
  - id: evaluate
    needs: [shards]
    foreach: { items: steps.shards.outputs.shards, as: shard, maxParallel: 8, failFast: false }
    action: evaluate_shard
    config: { shard: "${{ shard }}" }
    labels: { gpu: "true" }
    retry: { limit: 3, delay: 30s, backoff: 2, maxDelay: 5m }
    timeout: 45m
  - id: score
    needs: [evaluate]
    action: aggregate_scores
    config: { results: "${{ steps.evaluate.outputs }}" }
  - id: record
    needs: [score]
    state: { set: { models.nightly.accuracy: "${{ steps.score.outputs.accuracy }}" } }
  - { id: cool_down, needs: [record], wait: 10m }
  - id: publish
    needs: [cool_down]
    if: steps.score.outputs.accuracy >= inputs.threshold
    workflow: publish-model
    inputs: { accuracy: "${{ steps.score.outputs.accuracy }}" }
outputs: { accuracy: steps.score.outputs.accuracy }
finally:
  - emit: { type: eval.finished, data: { run: "${{ run.id }}" } }
