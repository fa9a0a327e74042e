# The values of deploy/kubernetes. They leave out the chart's Jobs, because kustomize cannot change the image of a Job.
image: orc
clusterKey: { existingSecret: orc-cluster-key }
workers: { existingSecret: orc-worker }
agents: { replicas: 1, existingSecret: orc-agents }
bridges:
  bridge:
    args: [github, --repo, "acme/*"]
    existingSecret: orc-bridge
    env: [{ name: GITHUB_TOKEN_FILE, value: credential }]
backups: { enabled: false }
