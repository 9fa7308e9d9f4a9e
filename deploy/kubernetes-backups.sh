#!/usr/bin/env bash
# Lists, downloads and restores the backups of a StatefulSet from one of the manifests in this
# folder. It works in the current context and namespace of kubectl. See docs/operations/kubernetes.md.
set -euo pipefail

usage="usage: kubernetes-backups.sh list STATEFULSET
       kubernetes-backups.sh download STATEFULSET FILE [BACKUP]    (default: the latest backup)
       kubernetes-backups.sh move STATEFULSET FILE BACKUP          (downloads it, then deletes it)
       kubernetes-backups.sh restore STATEFULSET FILE REPLICAS [--allow-inconsistent]"

details='The script acts on the current context and namespace of kubectl. A restore has four stages:

1. It checks the StatefulSet, and tries the restore on a temporary volume of the same kind.
2. If a pod is ready, it saves the current data to a local file, with which you can undo the
   restore. To skip this stage, scale the StatefulSet to 0 first.
3. It asks you to confirm. Up to here, your service is untouched.
4. It stops all pods, DELETES ALL THEIR DATA VOLUMES, restores FILE to a new volume for each pod,
   and starts REPLICAS pods. With discover, REPLICAS must be at least the number of voters.

If a restore is interrupted, run the same command again. Do not remove the init container
"restore" by hand: it keeps the pods from starting on incomplete data.

The script reads only the StatefulSet, and not your code, a configuration file or envFrom. So:

- Name members only with --id=$(POD). A member refuses data that was restored under another name.
- If the data directory is not the mount path of the volume, set KONTIKI_DATA_DIR in env.
  Otherwise, if no pod is ready, the script can restore to the wrong directory.

A restore, like the backup job, needs ephemeral storage of three times the size of the backup.
If the storage class has the reclaim policy Retain, delete the two temporary volumes afterwards.'

fail() {
  echo "kubernetes-backups.sh: $1" >&2
  exit 1
}

# Prints a field of the StatefulSet's spec.
field() { kubectl get statefulset "$name" -o "jsonpath={.spec.$1}"; }

container='template.spec.containers[0]'
claim_template='volumeClaimTemplates[?(@.metadata.name=="data")].spec'

# Prints the StatefulSet's objects of one kind, such as pod/app-0, whatever their number.
numbered() { kubectl get "$1" -o name | sed -n "\\|/$2-[0-9][0-9]*\$|p"; }

# Prints a container of the StatefulSet's image that only waits, with the given further fields.
idle_container() {
  cat <<END
{ "name": "restore", "image": "$image", $1,
  "command": ["sh", "-c", "trap 'exit 1' TERM; while true; do sleep 1; done"],
  "resources": { "requests": { "cpu": "100m", "memory": "256Mi" } },
  "securityContext": { ${user:+$user,}
    "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } } }
END
}

mount_at() { echo "\"volumeMounts\": [{ \"name\": \"data\", \"mountPath\": \"$1\" }]"; }

# Starts a temporary pod with the given list of volumes, and further fields for its container.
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
    "automountServiceAccountToken": false, "enableServiceLinks": false, "volumes": $1,
    "containers": [$(idle_container "$2")] } }
END
  )
  wait_for_container "$temporary_pod"
}

delete_temporary_pod() {
  [ -z "$temporary_pod" ] || kubectl delete "$temporary_pod" --wait=false >/dev/null
  temporary_pod=
}

# Cleans up, and prints `advice`, which says how to continue after a failure of the current stage.
finish() {
  [ -z "$advice" ] || echo "$advice" >&2
  [ -z "$partial_file" ] || rm -f -- "$partial_file"
  delete_temporary_pod
}

wait_for_container() {
  local error deadline=$((SECONDS + 600))
  until error=$(kubectl exec "$1" -c restore -- true 2>&1); do
    ((SECONDS < deadline)) || fail "$1 has not started in ten minutes: $error"
    sleep 1
  done
}

in_temporary_pod() { kubectl exec "$temporary_pod" -c restore -- "$@"; }

mount_backups() {
  local source="\"persistentVolumeClaim\": { \"claimName\": \"$name-backups\" }"
  kubectl get pvc "$name-backups" >/dev/null
  start_temporary_pod "[{ \"name\": \"data\", $source }]" "$(mount_at /volume)"
}

backup_names() { in_temporary_pod ls /volume | sed -n '/\.backup$/p'; }

list() {
  mount_backups
  backup_names
}

# Copies a file of the temporary pod to a new local file.
copy_from_pod() {
  local path=$1 file=$2 checksum
  [ ! -e "$file" ] || fail "$file exists already"
  checksum=$(in_temporary_pod sh -c 'cksum <"$1"' sh "$path")
  umask 077
  partial_file=$file.part
  in_temporary_pod cat "$path" >"$partial_file"
  [ "$(cksum <"$partial_file")" = "$checksum" ] || fail 'the download is incomplete; repeat it'
  mv -- "$partial_file" "$file"
  sync -- "$file"
}

download() {
  local file=$1 backup=${2:-}
  mount_backups
  [ -n "$backup" ] || backup=$(backup_names | tail -n 1)
  [ -n "$backup" ] || fail "the volume $name-backups has no backup"
  copy_from_pod "/volume/$backup" "$file"
  echo "$file is a copy of $backup"
}

move() {
  download "$@"
  in_temporary_pod rm "/volume/$2"
}

# Copies a file into a pod, and runs `kontiki restore` there with the further arguments.
restore_in() {
  local pod=$1 file=$2
  shift 2
  kubectl exec -i "$pod" -c restore -- sh -ec '
    cat >/tmp/store.backup
    PATH=$PWD/node_modules/.bin:$PATH
    kontiki restore /tmp/store.backup "$@"' sh "$@" $restore_flag <"$file"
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
  local file=$1 replicas=$2 claims claim number pod flags
  stop_pods
  patch_init_container "$(idle_container "$(mount_at "$mount_path")")"
  # A volume that is left from a larger size would bring the old cluster back.
  claims=$(numbered pvc "data-$name")
  for claim in $claims; do kubectl delete "$claim" --timeout 10m; done
  kubectl scale statefulset "$name" --replicas "$replicas"
  for ((number = 0; number < replicas; number++)); do
    pod=$name-$number
    wait_for_container "$pod"
    flags=(--data-dir "$directory")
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

# Fails with the message unless the whole field matches the regular expression.
require_field() {
  local value pattern="^($2)\$"
  value=$(field "$1")
  [[ $value =~ $pattern ]] || fail "$3"
}

# Refuses a StatefulSet that would not create the pods which `replace_volumes` waits for.
check_policies() {
  require_field persistentVolumeClaimRetentionPolicy.whenScaled '(Retain)?' \
    "with whenScaled: Delete, $name would delete the restored volumes; set it to Retain"
  require_field podManagementPolicy '(Parallel)?' 'podManagementPolicy must be Parallel'
  require_field ordinals.start '0?' 'ordinals.start must be 0'
  require_field updateStrategy.rollingUpdate.partition '0?' "the update's partition must be 0"
}

# Sets `mount_path`, and refuses a container that would not see the restored files there.
check_mounts() {
  local mount="$container.volumeMounts[?(@.name==\"data\")]" paths sub_path
  mount_path=$(field "$mount.mountPath")
  mount_path=${mount_path%/}
  [[ $mount_path =~ ^/[^\ ]+$ ]] || fail 'the first container must mount the volume data once'
  sub_path=$(kubectl get statefulset "$name" \
    -o "jsonpath={.spec.$mount.subPathExpr}{.spec.$mount.subPath}")
  [ -z "$sub_path" ] || fail 'the volume data must be mounted without subPath or subPathExpr'
  paths=$(field "$container.volumeMounts[*].mountPath")
  [[ " $paths" != *" $mount_path/"[!\ ]* ]] || fail "another volume is mounted below $mount_path"
}

# A member refuses a directory that was restored under another name.
check_member_names() {
  local variables flag='"--id=\$\(([A-Za-z0-9_]+)\)"'
  local problem='the only supported way to name the members is --id=$(POD), with the name of the pod'
  variables=$(field "$container.env[*].name")
  if [[ $args =~ $flag ]]; then
    require_field "$container.env[?(@.name==\"${BASH_REMATCH[1]}\")].valueFrom.fieldRef.fieldPath" \
      metadata.name "$problem"
  elif [[ $args == *--id[=\ \"]* || " $variables " == *' KONTIKI_ID '* ]]; then
    fail "$problem"
  fi
}

bytes_of() {
  awk -v size="$1" 'BEGIN {
    power = match(size, /[kKMGTP]/) ? index("KMGTP", toupper(substr(size, RSTART, 1))) : 0
    unit = size ~ /m$/ ? 0.001 : (size ~ /i$/ ? 1024 : 1000) ^ power
    printf "%.0f", size * unit
  }'
}

# Expanding a claim does not change the template, from which its replacement is created.
check_sizes() {
  local new_size size claims claim
  new_size=$(field "$claim_template.resources.requests.storage")
  [ -n "$new_size" ] || fail "$name has no volume claim template named data"
  claims=$(numbered pvc "data-$name")
  for claim in $claims; do
    size=$(kubectl get "$claim" -o 'jsonpath={.spec.resources.requests.storage}')
    (($(bytes_of "$size") <= $(bytes_of "$new_size"))) ||
      fail "$claim has $size, but its replacement would have only $new_size.
Set $size in the manifest's volumeClaimTemplates. Then run these commands, which keep the pods:
  kubectl delete statefulset $name --cascade=orphan
  kubectl apply -f MANIFEST"
  done
}

# Sets `directory` to the data directory: from the arguments, the variables or the image.
find_directory() {
  local variable="$container.env[?(@.name==\"KONTIKI_DATA_DIR\")]" flag='--data-dir[=", ]+([^" ]+)'
  directory=$(field "$variable.value")
  directory+=$(field "$variable.valueFrom")
  if [[ $args =~ $flag ]]; then directory=${BASH_REMATCH[1]}; fi
  [ -n "$directory" ] || directory=$(in_temporary_pod sh -c 'echo "$KONTIKI_DATA_DIR"')
  directory=${directory:-$mount_path}
  [[ $directory/ == "$mount_path"/* && $directory != *'$'* ]] ||
    fail "the data directory $directory must be a fixed path in $mount_path"
}

# Restores a file to a temporary volume that is created like the volumes of the StatefulSet.
try_restore() {
  local file=$1 spec source output
  echo "Checking $file with a restore to a temporary volume:"
  spec=$(field "$claim_template")
  source="\"ephemeral\": { \"volumeClaimTemplate\": { \"spec\": $spec } }"
  start_temporary_pod "[{ \"name\": \"data\", $source }]" "$(mount_at "$mount_path")"
  find_directory
  # `kontiki restore` only warns if the data fits, but the first start would not.
  if ! output=$(restore_in "$temporary_pod" "$file" --data-dir "$directory" 2>&1) ||
    [[ $output == *'has no space'* ]]; then
    fail "$file cannot be restored: $output"
  fi
  # Leaves out the advice for a restore by hand.
  sed -n -e 's/.* with the data of /It has the data of /p' \
    -e '/^Access control/p' -e '/^kontiki restore:/p' <<<"$output"
  delete_temporary_pod
}

# A program can choose its data directory in its code, which only a running pod shows.
check_directory_in_use() {
  local pods pod
  pods=$(numbered pod "$name")
  for pod in $pods; do
    if kubectl exec "$pod" -- test -e "$directory/identity.json"; then return; fi
  done
  fail "no pod has its data in $directory; set KONTIKI_DATA_DIR in the manifest to the right path"
}

job_field() {
  kubectl get cronjob "$name-backup" -o "jsonpath={.spec.jobTemplate.spec.template.spec.$1}"
}

# Backs up the running cluster to a local file, with the address and credentials of the CronJob.
save_current_data() {
  local file=$1 key value fields= volumes
  echo "Saving the current data to $file"
  for key in env envFrom volumeMounts; do
    value=$(job_field "containers[0].$key")
    fields+="${fields:+, }\"$key\": ${value:-null}"
  done
  volumes=$(job_field volumes)
  start_temporary_pod "${volumes:-null}" "$fields"
  in_temporary_pod sh -c 'PATH=$PWD/node_modules/.bin:$PATH; kontiki backup /tmp/now.backup' \
    >/dev/null
  copy_from_pod /tmp/now.backup "$file"
  delete_temporary_pod
  try_restore "$file"
}

cluster_of() { head -c 512 <"$1" | grep -ao '"clusterId":"[^"]*"'; }

confirm() {
  local file=$1 saved=$2 place answer
  place=$(kubectl get statefulset "$name" -o 'jsonpath={.metadata.namespace}')
  place+=" at $(kubectl config view --minify -o 'jsonpath={.clusters[0].cluster.server}')"
  printf '\nThis deletes all data of %s in the namespace %s.\n' "$name" "$place"
  if [ -z "$saved" ]; then
    echo 'WARNING: no pod is ready, so this run has NOT saved the current data.'
  elif [ "$(cluster_of "$file")" != "$(cluster_of "$saved")" ]; then
    echo "WARNING: $file is from ANOTHER cluster, or from before an earlier restore."
  fi
  [ -z "$saved" ] || echo "To undo the restore, restore $saved."
  read -r -p "Type $name to continue: " answer || true
  [ "$answer" = "$name" ] || fail 'not confirmed'
}

restore() {
  local file=$1 replicas=$2 restore_flag=${3:-}
  local unchanged="This run has not changed $name." ready saved=
  # The checks set these variables for the later stages.
  local mount_path args directory
  advice=$unchanged
  [[ $restore_flag =~ ^(--allow-inconsistent)?$ ]] || fail "unknown option $restore_flag"
  [ -f "$file" ] || fail "$file is not a file"
  check_replicas "$replicas"
  check_policies
  check_mounts
  args=$(field "$container.command")
  args+=$(field "$container.args")
  check_member_names
  check_sizes
  try_restore "$file"

  ready=$(kubectl get statefulset "$name" -o 'jsonpath={.status.readyReplicas}')
  if ((${ready:-0} > 0)); then
    check_directory_in_use
    saved=$name-before-restore-$(date -u +%Y-%m-%dT%H%M%SZ)-$$.backup
    advice="The current data could not be saved. $unchanged
To discard that data, run 'kubectl scale statefulset $name --replicas 0', and restore again."
    save_current_data "$saved"
    advice=$unchanged
  fi
  confirm "$file" "$saved"

  advice='The restore is incomplete. Run the same command again.'
  replace_volumes "$file" "$replicas"
  advice="The data is restored, but the pods may not be ready. See 'kubectl get pods'."
  kubectl wait "statefulset/$name" --for "jsonpath={.status.readyReplicas}=$replicas" --timeout 30m
  advice=
}

case ${1:-}:$# in
  list:2 | download:[34] | move:4 | restore:[45]) ;;
  --help:1) printf '%s\n\n%s\n' "$usage" "$details"; exit ;;
  *) echo "$usage" >&2; exit 2 ;;
esac
name=$2
temporary_pod=
partial_file=
advice=
trap finish EXIT
image=$(field "$container.image")
# Only its owner can read a data directory, so the restore must run as the container's user.
user=$(field "$container.securityContext.runAsUser")
user=${user:+\"runAsUser\": $user}
"$1" "${@:3}"
