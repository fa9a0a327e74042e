# A build pipeline as a graph. `needs` sets the order of the steps, and `parallel` runs its children concurrently.
# Needs a worker that offers run, http and echo: orc worker --allow run,http,echo
name: Parallel CI
description: Check out, lint and test at once, wait for the staging server, publish
inputs:
  revision: { type: string, default: main, description: the revision to build }
  url: { type: string, default: "http://127.0.0.1:7420/healthz", description: health check URL of staging }
timeout: 10m
defaults: { retry: 1 } # a check that fails once has failed
steps:
  - id: checkout
    env: { REVISION: "${{ inputs.revision }}" } # pass expressions to a script through `env`, never in the script text
    run: echo "fetched $REVISION"
  - id: checks
    needs: [checkout]
    parallel:
      - id: lint
        run: echo "no warnings"
      - id: unit_tests
        run: for n in 1 2 3; do echo "test $n ok"; sleep 0.3; done
        timeout: 1m
  - id: settle
    needs: [checks]
    delay: 500ms
  - id: staging
    needs: [settle]
    http: { method: GET, url: "${{ inputs.url }}", expect: [200] }
    retry: { limit: 5, delay: 2s, backoff: 2 }
  - id: staging_is_up
    needs: [staging]
    condition: steps.staging.outputs.status == 200
    onFalse: fail
  - id: publish
    needs: [staging_is_up]
    action: echo
    config: { published: "${{ inputs.revision }}" }
outputs:
  published: steps.publish.outputs.published
