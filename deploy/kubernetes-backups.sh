#!/usr/bin/env bash
# Lists, downloads and restores the backups of a StatefulSet from one of the manifests in this
# folder. It works in the current context and namespace of kubectl. See docs/operations/backup.md.
set -euo pipefail

usage="usage: kubernetes-backups.sh list STATEFULSET
       kubernetes-backups.sh download STATEFULSET FILE [BACKUP]    (default: the latest backup)
       kubernetes-backups.sh restore STATEFULSET FILE REPLICAS"

fail() {
  echo "kubernetes-backups.sh: $1" >&2
  exit 1
}

# Prints a field of the StatefulSet's spec.
field() { kubectl get statefulset "$name" -o "jsonpath={.spec.$1}"; }

# Prints the StatefulSet's objects of one kind, such as pod/app-0, whatever their number.
numbered() { kubectl get "$1" -o name | sed -n "\\|/$2-[0-9][0-9]*\$|p"; }

# Prints a container of the StatefulSet's image that only waits, with the given volume mounts.
idle_container() {
  cat <<END
{ "name": "restore", "image": "$image", "volumeMounts": [$1],
  "command": ["sh", "-c", "trap 'exit 1' TERM; while true; do sleep 1; done"],
  "resources": { "requests": { "cpu": "100m", "memory": "256Mi" } },
  "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } } }
END
}

# Starts a temporary pod, with the given volume at /volume.
start_temporary_pod() {
  local key value inherited=
  for key in securityContext imagePullSecrets nodeSelector tolerations; do
    value=$(field "template.spec.$key")
    inherited+="\"$key\": ${value:-null}, "
  done
  # The service account may have the secret that is needed to pull the image.
  value=$(field template.spec.serviceAccountName)
  inherited+="\"serviceAccountName\": \"${value:-default}\", "
  temporary_pod=$(kubectl create -o name -f - <<END
{ "apiVersion": "v1", "kind": "Pod", "metadata": { "generateName": "$name-backups-" },
  "spec": { $inherited "restartPolicy": "Never", "activeDeadlineSeconds": 7200,
    "automountServiceAccountToken": false, "volumes": [{ "name": "volume", $1 }],
    "containers": [$(idle_container '{ "name": "volume", "mountPath": "/volume" }')] } }
END
  )
  trap delete_temporary_pod EXIT
  wait_for_container "$temporary_pod"
}

delete_temporary_pod() { kubectl delete "$temporary_pod" --wait=false >/dev/null; }

wait_for_container() {
  local error deadline=$((SECONDS + 600))
  until error=$(kubectl exec "$1" -c restore -- true 2>&1); do
    ((SECONDS < deadline)) || fail "$1 has not started in ten minutes: $error"
    sleep 1
  done
}

in_temporary_pod() { kubectl exec "$temporary_pod" -c restore -- "$@"; }

mount_backups() {
  kubectl get pvc "$name-backups" >/dev/null
  start_temporary_pod "\"persistentVolumeClaim\": { \"claimName\": \"$name-backups\" }"
}

backup_names() { in_temporary_pod ls /volume | sed -n '/\.backup$/p'; }

list() {
  mount_backups
  backup_names
}

download() {
  local file=$1 backup=${2:-} checksum
  [ ! -e "$file" ] || fail "$file exists already"
  mount_backups
  [ -n "$backup" ] || backup=$(backup_names | tail -n 1)
  [ -n "$backup" ] || fail "the volume $name-backups has no backup"
  checksum=$(in_temporary_pod sh -c 'cksum <"$1"' sh "/volume/$backup")
  umask 077
  in_temporary_pod cat "/volume/$backup" >"$file.part"
  [ "$(cksum <"$file.part")" = "$checksum" ] || fail 'the download is incomplete; repeat it'
  mv -- "$file.part" "$file"
  echo "$file is a copy of $backup"
}

# Copies a file into a pod, and runs `kontiki restore` there with the further arguments.
restore_in() {
  local pod=$1 file=$2
  shift 2
  kubectl exec -i "$pod" -c restore -- sh -ec '
    cat >/tmp/store.backup
    PATH=$PWD/node_modules/.bin:$PATH
    kontiki restore /tmp/store.backup "$@"' sh "$@" <"$file"
}

stop_pods() {
  local pods deadline=$((SECONDS + 600))
  kubectl scale statefulset "$name" --replicas 0
  while true; do
    pods=$(numbered pod "$name")
    [ -n "$pods" ] || break
    ((SECONDS < deadline)) || fail "these pods have not stopped in ten minutes: $pods"
    sleep 1
  done
}

patch_init_container() {
  kubectl patch statefulset "$name" \
    --patch "{ \"spec\": { \"template\": { \"spec\": { \"initContainers\": [$1] } } } }"
}

# Replaces all data volumes by restored ones. The StatefulSet creates the new volumes itself, so
# they are spread like its pods. An init container keeps the program from starting on them.
replace_volumes() {
  local file=$1 replicas=$2 mount_path=$3 args claims claim number pod directory flags
  args=$(field 'template.spec.containers[0].args')
  stop_pods
  patch_init_container "$(idle_container "{ \"name\": \"data\", \"mountPath\": \"$mount_path\" }")"
  # A volume that is left from a larger size would bring the old cluster back.
  claims=$(numbered pvc "data-$name")
  for claim in $claims; do kubectl delete "$claim" --timeout 10m; done
  kubectl scale statefulset "$name" --replicas "$replicas"
  for ((number = 0; number < replicas; number++)); do
    pod=$name-$number
    wait_for_container "$pod"
    directory=$(kubectl exec "$pod" -c restore -- sh -c 'echo "$KONTIKI_DATA_DIR"')
    flags=(--data-dir "${directory:-$mount_path}")
    if [[ $args == *'"--id='* ]]; then flags+=(--id "$pod"); fi
    restore_in "$pod" "$file" "${flags[@]}" >/dev/null
    echo "restored the volume of $pod"
  done
  stop_pods
  patch_init_container '{ "name": "restore", "$patch": "delete" }'
  kubectl scale statefulset "$name" --replicas "$replicas"
}

# With a fixed list, a further pod could not start, and a listed one would get no data.
check_replicas() {
  local replicas=$1 servers equal_signs
  [[ $replicas =~ ^[1-9][0-9]?$ ]] || fail 'REPLICAS must be a number from 1 to 99'
  servers=$(field 'template.spec.containers[0].env[?(@.name=="KONTIKI_SERVERS")].value')
  equal_signs=${servers//[^=]/}
  [ -z "$equal_signs" ] || ((replicas == ${#equal_signs})) ||
    fail "REPLICAS must be ${#equal_signs}, the number of servers in KONTIKI_SERVERS"
}

restore() {
  local file=$1 replicas=$2 mount_path place answer
  [ -f "$file" ] || fail "$file is not a file"
  check_replicas "$replicas"
  mount_path=$(field 'template.spec.containers[0].volumeMounts[?(@.name=="data")].mountPath')
  [ -n "$mount_path" ] || fail "the first container of $name has no volume named data"
  [ "$(field persistentVolumeClaimRetentionPolicy.whenScaled)" != Delete ] ||
    fail "with whenScaled: Delete, $name would delete the restored volumes; set it to Retain"

  echo "Checking $file with a restore in a temporary pod:"
  start_temporary_pod '"emptyDir": {}'
  # Leaves out the advice for a restore by hand.
  restore_in "$temporary_pod" "$file" --data-dir /volume/data |
    sed -n -e 's/.* with the data of /The backup has the data of /p' -e '/^Access control/p' ||
    fail "$file cannot be restored; $name is unchanged"

  place=$(kubectl get statefulset "$name" -o 'jsonpath={.metadata.namespace}')
  place+=" at $(kubectl config view --minify -o 'jsonpath={.clusters[0].cluster.server}')"
  printf '\nThis deletes all data of %s in the namespace %s.\n' "$name" "$place"
  read -r -p "Type $name to continue: " answer || true
  [ "$answer" = "$name" ] || fail "not confirmed; $name is unchanged"
  delete_temporary_pod

  trap 'echo "The restore is incomplete. Run the same command again." >&2' EXIT
  replace_volumes "$file" "$replicas" "$mount_path"
  trap - EXIT
  kubectl wait "statefulset/$name" --for "jsonpath={.status.readyReplicas}=$replicas" --timeout 30m
}

case ${1:-}:$# in
  list:2 | download:[34] | restore:4) ;;
  --help:1) echo "$usage"; exit ;;
  *) echo "$usage" >&2; exit 2 ;;
esac
name=$2
image=$(field 'template.spec.containers[0].image')
"$1" "${@:3}"
