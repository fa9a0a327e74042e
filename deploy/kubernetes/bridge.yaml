# One bridge. Set its `args` and the variable of its credential. docs/operations/kubernetes.md has the steps.
# deploy/helm/manifests.sh generates this file from the chart.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orc-bridge
spec:
  # Two bridges with one name disturb each other, so the old pod ends before the new one starts.
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: orc
      app.kubernetes.io/component: bridge
      app.kubernetes.io/instance: orc-bridge
  template:
    metadata:
      labels: *labels
    spec:
      # The Service `orc` would otherwise set ORC_PORT and similar variables.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # By default, each start would open private files to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      terminationGracePeriodSeconds: 40
      containers:
        - name: bridge
          image: orc
          command: [sh, -euc, '. ./bridge.env; export ORC_ADDR=$NODES; exec orc bridge "$@"', orc]
          args: ["github","--repo","acme/*"]
          workingDir: /run/secrets/orc
          env:
            - { name: NODES, value: "https://orc-0.orc-nodes:7420,https://orc-1.orc-nodes:7420,https://orc-2.orc-nodes:7420" }
            - {"name":"GITHUB_TOKEN_FILE","value":"credential"}
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: secret, mountPath: /run/secrets/orc, readOnly: true }
      volumes:
        - name: secret
          secret: { secretName: "orc-bridge", defaultMode: 0440 }
