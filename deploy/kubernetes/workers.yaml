# Workers, which start as soon as the Secret orc-worker exists. docs/operations/kubernetes.md has the steps.
# deploy/helm/manifests.sh generates this file from the chart.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orc-worker
spec:
  replicas: 2
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: orc
      app.kubernetes.io/component: worker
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
      # This must exceed --drain-timeout.
      terminationGracePeriodSeconds: 960
      containers:
        - name: worker
          image: orc
          command:
            - sh
            - -euc
            - |
              . /run/secrets/orc/worker.env
              export ORC_ADDR=$NODES
              exec orc "$@"
            - orc
          args: ["worker","--slots","4","--allow","echo,sleep,run,http","--drain-timeout","15m"]
          workingDir: /var/lib/orc
          env:
            # With the address of each node, a worker can follow the leader.
            - { name: NODES, value: "https://orc-0.orc-nodes:7420,https://orc-1.orc-nodes:7420,https://orc-2.orc-nodes:7420" }
            - { name: HOME, value: /var/lib/orc }
            - { name: ORC_WORKER_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: ORC_WORKER_FORGET_AFTER, value: 1h }
          resources:
            limits:
              memory: 8Gi
            requests:
              cpu: "1"
              ephemeral-storage: 20Gi
              memory: 4Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: home, mountPath: /var/lib/orc }
            - { name: tmp, mountPath: /tmp }
            - { name: token, mountPath: /run/secrets/orc, readOnly: true }
      volumes:
        - { name: home, emptyDir: {} }
        - { name: tmp, emptyDir: {} }
        - name: token
          secret: { secretName: "orc-worker", defaultMode: 0440 }
