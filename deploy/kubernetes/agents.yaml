# A worker for agents and sandboxed scripts. docs/operations/kubernetes.md has the steps.
# deploy/helm/manifests.sh generates this file from the chart.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orc-agents
spec:
  replicas: 1
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: orc
      app.kubernetes.io/component: agents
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
        # The default profiles forbid the namespaces and mounts of bubblewrap.
        seccompProfile: { type: Unconfined }
        appArmorProfile: {"type":"Unconfined"}
      # This must exceed --drain-timeout.
      terminationGracePeriodSeconds: 960
      # Kubernetes allows `procMount: Unmasked` only in a user namespace.
      hostUsers: false
      containers:
        - name: worker
          image: registry.example.com/orc-agents:0.3.0
          command:
            - sh
            - -euc
            - |
              . /run/secrets/orc/worker.env
              export ORC_ADDR=$NODES
              exec orc "$@"
            - orc
          args: ["worker","--slots","4","--allow","run,agent,repo","--require-sandbox","--drain-timeout","15m"]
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
            # A sandbox can mount its own /proc only if no part of this one is covered.
            procMount: Unmasked
          volumeMounts:
            - { name: home, mountPath: /var/lib/orc }
            - { name: tmp, mountPath: /tmp }
            - { name: token, mountPath: /run/secrets/orc, readOnly: true }
      volumes:
        - { name: home, emptyDir: {} }
        - { name: tmp, emptyDir: {} }
        - name: token
          secret: { secretName: "orc-agents", defaultMode: 0440 }
