apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orc
spec:
  replicas: 3
  serviceName: orc-nodes
  # A node is ready only when a majority runs, so the pods must not wait for each other after an outage.
  podManagementPolicy: Parallel
  # Workers and clients reconnect before an update stops the next node.
  minReadySeconds: 10
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: orc
      app.kubernetes.io/component: node
  template:
    metadata:
      labels: *labels
    spec:
      # The Service `orc` would otherwise set ORC_PORT and similar variables.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # By default, each start would open the node's private files to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: *labels }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: *labels }
      containers:
        - name: node
          image: orc
          command:
            - sh
            - -euc
            # A node id belongs to a volume, because a pod that has lost its volume must join under a new id.
            - |
              ordinal=${POD_NAME##*-}
              if [ ! -s node-id ]; then
                if [ "${FOUNDING:-}" = true ]; then first=1; else first=$(($(date +%s) / 10 * 10)); fi
                echo $((first + ordinal)) > node-id
                sync node-id .
              fi
              read -r id < node-id
              if [ "${FOUNDING:-}" = true ] && [ "$ordinal" = 0 ]; then set -- --bootstrap; fi
              exec orc server --node-id "$id" "$@"
            - orc
          workingDir: /var/lib/orc
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # The first pod creates a cluster only while this ConfigMap exists.
            - name: FOUNDING
              valueFrom: { configMapKeyRef: { name: orc-founding, key: founding, optional: true } }
            - { name: ORC_DATA_DIR, value: /var/lib/orc/data }
            - { name: ORC_LISTEN, value: "0.0.0.0:7420" }
            - { name: ORC_PEER_LISTEN, value: "0.0.0.0:7520" }
            - { name: ORC_ADVERTISE, value: "$(POD_NAME).orc-nodes.$(NAMESPACE).svc" }
            - { name: ORC_JOIN, value: "orc-0.orc-nodes:7520,orc-1.orc-nodes:7520,orc-2.orc-nodes:7520" }
            - { name: ORC_TLS_NAMES, value: "$(POD_NAME).orc-nodes,orc,orc.$(NAMESPACE).svc" }
            - { name: ORC_ACCESS, value: "on" }
            - { name: ORC_PRESET, value: production }
            - { name: ORC_CLUSTER_KEY, value: /run/secrets/orc/cluster.pem }
            - { name: ORC_LOG_FORMAT, value: json }
          ports:
            - { name: http, containerPort: 7420 }
            - { name: peer, containerPort: 7520 }
          # A restart does not help a node that waits for a leader, so only the readiness probe needs one.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
          # A node refuses new work above three quarters of its memory limit. A limit on the processors would
          # delay its heartbeats.
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/orc }
            - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
      volumes:
        - name: cluster-key
          secret: { secretName: orc-cluster-key, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 50Gi }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: orc
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: orc
      app.kubernetes.io/component: node
