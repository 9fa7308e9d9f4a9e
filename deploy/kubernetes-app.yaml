# A program with openStore, such as examples/service. See docs/operations/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: app-members
spec:
  clusterIP: None
  # The instances must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: { app: app }
  ports: [{ port: 7101 }]
---
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  selector: { app: app }
  ports: [{ port: 80, targetPort: http }]
---
# A node drain evicts only one pod at a time. The budget does not apply to rolling updates.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: app
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: app }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: app-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    # Room for the latest seven backups, the next one, and older ones that the job keeps.
    requests: { storage: 32Gi }
---
# The nightly backup, in the time zone of the control plane. See docs/operations/kubernetes.md.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: app-backup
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
              image: registry.example.com/app:1
              # Old backups are deleted only after a trial restore of the new one.
              command:
                - sh
                - -ec
                - |
                  rm -f /backups/*.part
                  new=/backups/$(date -u +%Y-%m-%dT%H%M%SZ)
                  node_modules/.bin/kontiki backup "$new.part"
                  TMPDIR=/tmp node_modules/.bin/kontiki restore "$new.part" --data-dir /tmp/check >/dev/null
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
                  value: dns://app-members:7101
                - name: KONTIKI_SECRET
                  valueFrom: { secretKeyRef: { name: app, key: KONTIKI_SECRET } }
              resources:
                requests: { cpu: 100m, memory: 256Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: tmp, mountPath: /tmp }
          volumes:
            - { name: backups, persistentVolumeClaim: { claimName: app-backups } }
            - { name: tmp, emptyDir: {} }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  serviceName: app-members
  # Three pods vote. The fourth keeps the majority if an update stops a pod while another is down.
  # Each pod needs its own node. With only three nodes, the fourth pod blocks all updates.
  # To run three pods, or to survive the loss of any zone, see "How many pods" in the guide.
  replicas: 4
  # An instance alone never becomes ready, so OrderedReady would never start the second pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: app }
  template:
    metadata:
      labels: { app: app }
    spec:
      # The program finishes its requests, and then store.close() can take 45 seconds.
      terminationGracePeriodSeconds: 60
      # As process 1, Node would ignore a SIGTERM that arrives while the program is still loading.
      shareProcessNamespace: true
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # The loss of one node must not take two voters with it.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: app }
      # A preference, so that the pods also start in a cluster without zones. To enforce it, set
      # DoNotSchedule, and use a storage class with volumeBindingMode: WaitForFirstConsumer.
      # A pod stays in the zone of its volume.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: app }
      containers:
        - name: app
          image: registry.example.com/app:1
          env:
            - name: DISCOVER
              value: dns://app-members:7101
            # Named here, so that no container starts if the Secret lacks this key.
            - name: KONTIKI_SECRET
              valueFrom: { secretKeyRef: { name: app, key: KONTIKI_SECRET } }
          # The program's own variables.
          envFrom: [{ secretRef: { name: app } }]
          ports: [{ name: http, containerPort: 3000 }]
          # The program listens after store.ready(), so a failing migration stops the deploy here.
          # That call can wait for a long time, during which the liveness probe would fail.
          startupProbe:
            httpGet: { path: /live, port: http }
            periodSeconds: 2
            failureThreshold: 900
          # Not store.health(): a restart does not help an instance without a majority.
          livenessProbe:
            httpGet: { path: /live, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          # The answer of store.health(). A change of the leader can fail one probe.
          readinessProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 2
            failureThreshold: 2
          # Adjust these to your program. A limit for the CPU would cause pauses.
          resources:
            requests: { cpu: 500m, memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /app/data }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
