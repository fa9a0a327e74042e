# docs/operations/kubernetes.md has the steps. A namespace holds one cluster.

# The image of docker/Dockerfile in your registry, such as registry.example.com/orc:0.3.0.
image: ""
# Names of Secrets. For the pods of jobs, list them in the pool's `template`.
imagePullSecrets: []
clusterDomain: cluster.local

clusterKey:
  # A Secret with the file cluster.pem. Without it, a Job creates the Secret orc-cluster-key.
  existingSecret: ""

nodes:
  replicas: 3
  # With false, the loss of one machine can stop the cluster.
  onePerMachine: true
  # How long a stopping pod stays while the majority depends on its node.
  waitMinutes: 30
  # Further names for the nodes' certificates, such as that of a load balancer.
  tlsNames: []
  # A node refuses new work above three quarters of its memory limit. A processor limit would delay its heartbeats.
  resources:
    requests: { cpu: "1", memory: 2Gi }
    limits: { memory: 2Gi }
  # Workers, agents, pools and bridges have the next four values too.
  # Variables as in a container, such as { name: ORC_ARTIFACTS_AGE, value: 30d }. They replace the chart's own.
  env: []
  # Names of Secrets. Each appears as the folder /run/secrets/NAME.
  secrets: []
  # Annotations of the pods.
  annotations: {}
  # nodeSelector, tolerations, priorityClassName, runtimeClassName, serviceAccountName, hostAliases or dnsConfig.
  pod: {}

# The claim of each node. Kubernetes refuses later changes.
storage:
  size: 50Gi
  className: ""

# Keeps artifacts, caches and logs in S3 instead of on the nodes' volumes.
s3:
  url: "" # s3://BUCKET/PREFIX
  endpoint: ""
  region: ""
  # A Secret with the file `credentials`, in the format of ~/.aws/credentials. Without it, nodes use their web identity.
  existingSecret: ""

service:
  type: ClusterIP
  annotations: {}

# The nodes serve HTTPS. Tell your ingress controller so in the annotations.
ingress:
  host: ""
  className: ""
  tlsSecret: ""
  annotations: {}

# Fixed workers, which keep their copies of repositories and caches between jobs.
workers:
  replicas: 2
  image: "" # that of the nodes
  args: [--slots, "4", --allow, "echo,sleep,run,http"]
  # How long a stopping pod may finish its jobs.
  drainMinutes: 15
  # A Secret with the file worker.env, from `orc token create --export`. Without it, a Job creates the token.
  existingSecret: ""
  # The disk has no limit, because Kubernetes would evict the pod while the worker still sees free space.
  resources:
    requests: { cpu: "1", memory: 4Gi, ephemeral-storage: 20Gi }
    limits: { memory: 8Gi }

# Fixed workers for agents and sandboxes. They need Kubernetes 1.33, and the Pod Security level `privileged`.
agents:
  replicas: 0
  image: ""
  args: [--slots, "4", --allow, "run,agent,repo", --require-sandbox]
  drainMinutes: 15
  existingSecret: ""
  appArmorProfile: { type: Unconfined }
  resources:
    requests: { cpu: "1", memory: 4Gi, ephemeral-storage: 20Gi }
    limits: { memory: 8Gi }

# Each pool starts a pod for each of its jobs. `default: null` removes this one.
pools:
  default:
    limit: 20
    labels: {}
    # A pool for forks cannot share its namespace with other pools.
    allowForks: false
    defaultImage: "" # workers.image
    # The namespace of the jobs. The default is that of the release, followed by -jobs.
    namespace: ""
    # With false, the namespace must exist. The chart never deletes one.
    createNamespace: true
    # The pod template of the jobs, with `metadata` and `spec`.
    template: {}
    # Further arguments of `orc bridge kubernetes`.
    args: []
    # A Secret with the file bridge.env, from `orc token create --export`.
    existingSecret: ""

# Each entry runs `orc bridge` as the Deployment orc-NAME.
bridges: {}
#  github:
#    args: [github, --repo, "acme/*"]
#    secrets: [github]
#    env: [{ name: GITHUB_TOKEN_FILE, value: /run/secrets/github/token }]

# The state, artifacts, caches and logs. `helm uninstall` keeps the claim orc-backups.
backups:
  enabled: true
  schedule: "17 * * * *"
  keep: 48
  size: 100Gi
  className: ""
  existingClaim: ""
  resources:
    requests: { cpu: 100m, memory: 256Mi }

restore:
  # While this is set, nodes and workers are stopped, and a Job fills the first node's claim.
  # It is `latest`, the name of a backup's folder, or `by-hand` for a pod that waits for your commands.
  backup: ""
  # Names the new claims, such as NAME-orc-0. Each restore needs a name that was never used. Keep it after the restore.
  into: ""
  # Restores a backup although it lacks artifacts, caches or logs.
  allowMissing: false

# Stops all workers, agents, pools and bridges.
stopWorkers: false

# The `pod` of the Jobs for the key, the tokens, backups and restores. The default is nodes.pod, without its account.
maintenance:
  pod: {}
