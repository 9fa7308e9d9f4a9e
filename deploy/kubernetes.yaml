# Three servers with TLS. docs/operations/kubernetes.md describes the secrets that they need.
apiVersion: v1
kind: Service
metadata:
  name: kontiki
  labels: { app.kubernetes.io/name: kontiki }
spec:
  clusterIP: None
  # The servers must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: kontiki }
  ports:
    - { name: kontiki, port: 5001 }
    - { name: etcd, port: 2379 }
    - { name: metrics, port: 2381 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kontiki
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: kontiki }
---
# This takes effect only if the network plugin enforces such policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: kontiki
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: kontiki }
  ingress:
    - ports: [{ port: 5001 }, { port: 2379 }]
    # This port has no TLS. The probes come from the node, which always has access.
    - ports: [{ port: 2381 }]
      from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
    # Only this namespace reaches the port for libSQL's clients.
    - ports: [{ port: 8080 }]
      from: [{ podSelector: {} }]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: kontiki-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    # Room for the latest seven backups, the next one, and older ones that the job keeps.
    requests: { storage: 32Gi }
---
# The nightly backup. See docs/operations/kubernetes.md.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kontiki-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would prevent all later backups.
      activeDeadlineSeconds: 7200
      # This pod must not have the labels of the StatefulSet, because it is not a member.
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            fsGroup: 1000
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              # The same image as in the StatefulSet.
              image: registry.example.com/kontiki:1
              # Old backups are deleted only after a trial restore of the new one.
              command:
                - sh
                - -ec
                - |
                  rm -f /backups/*.part
                  new=/backups/$(date -u +%Y-%m-%dT%H%M%SZ)
                  kontiki backup "$new.part"
                  TMPDIR=/tmp kontiki restore "$new.part" --data-dir /tmp/check >/dev/null
                  mv "$new.part" "$new.backup"
                  sync /backups
                  cluster() { head -n 1 "$1" | grep -o '"clusterId":"[^"]*"'; }
                  set -- /backups/*Z.backup
                  while [ $# -gt 7 ]; do
                    if [ "$(cluster "$1")" = "$(cluster "$2")" ] &&
                      [ $(wc -c <"$1") -le $((2 * $(wc -c <"$2"))) ]
                    then rm "$1"
                    else echo "keeping $1: the next backup is much smaller, or of another cluster"
                    fi
                    shift
                  done
              env:
                - name: KONTIKI_DISCOVER
                  value: dns://kontiki:5001
                - name: KONTIKI_TLS
                  value: /etc/kontiki/tls
              resources:
                requests: { cpu: 100m, memory: 256Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: tmp, mountPath: /tmp }
                - { name: tls, mountPath: /etc/kontiki/tls, readOnly: true }
          volumes:
            - { name: backups, persistentVolumeClaim: { claimName: kontiki-backups } }
            - { name: tmp, emptyDir: {} }
            - { name: tls, secret: { secretName: kontiki-backup } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kontiki
spec:
  serviceName: kontiki
  # Changing this number does not change the members of the cluster.
  replicas: 3
  # A server alone never becomes ready, so OrderedReady would never start the second pod.
  # Kubernetes can stop a pod for an update even while another pod is down. Before an update,
  # read "Updating three pods" in docs/operations/kubernetes.md.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: { app.kubernetes.io/name: kontiki }
  template:
    metadata:
      labels: { app.kubernetes.io/name: kontiki }
    spec:
      automountServiceAccountToken: false
      # The variables for services would also begin with KONTIKI_.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: kontiki }
      # A preference, so that the pods also start in a cluster without zones.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: kontiki }
      containers:
        - name: kontiki
          # Replace it by your build of the Dockerfile.
          image: registry.example.com/kontiki:1
          args:
            - serve
            - --id=$(POD)
            - --data-dir=/var/lib/kontiki/data
            - --etcd-listen=[::]:2379
            - --metrics-listen=[::]:2381
            - --election-timeout=1s
          # What a server with an empty volume does: bootstrap or join. Otherwise it does not start.
          envFrom:
            - secretRef: { name: kontiki-start, optional: true }
            # For a SQLite database. See docs/guide/libsql.md.
            - secretRef: { name: kontiki-sql, optional: true }
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # Commands in `kubectl exec` use these two as well.
            - name: KONTIKI_SERVERS
              value: "kontiki-0=kontiki-0.kontiki.$(NAMESPACE).svc:5001,\
                kontiki-1=kontiki-1.kontiki.$(NAMESPACE).svc:5001,\
                kontiki-2=kontiki-2.kontiki.$(NAMESPACE).svc:5001"
            - name: KONTIKI_TLS
              value: /etc/kontiki/$(POD)
            # The limit of memory covers a full store and seven runaway queries. Change them together.
            - name: KONTIKI_QUOTA_BYTES
              value: 512MiB
            - name: KONTIKI_SQL_QUERY_MEMORY
              value: 256MiB
          ports:
            - { name: kontiki, containerPort: 5001 }
            - { name: etcd, containerPort: 2379 }
            - { name: metrics, containerPort: 2381 }
          # The pod keeps serving until the nodes have stopped sending new connections to it.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          # The server has five minutes to read its data.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
          # A limit for the CPU would cause pauses.
          resources:
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 4Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # With subPath, a pod would see only its own key, but no renewed certificate.
          volumeMounts:
            - { name: data, mountPath: /var/lib/kontiki }
            - { name: tls-0, mountPath: /etc/kontiki/kontiki-0, readOnly: true }
            - { name: tls-1, mountPath: /etc/kontiki/kontiki-1, readOnly: true }
            - { name: tls-2, mountPath: /etc/kontiki/kontiki-2, readOnly: true }
            - { name: sql-tls, mountPath: /etc/kontiki/sql, readOnly: true }
      volumes:
        - { name: tls-0, secret: { secretName: kontiki-0 } }
        - { name: tls-1, secret: { secretName: kontiki-1 } }
        - { name: tls-2, secret: { secretName: kontiki-2 } }
        # The certificate for a SQLite database. See docs/guide/libsql.md.
        - { name: sql-tls, secret: { secretName: kontiki-sql-tls, optional: true } }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
