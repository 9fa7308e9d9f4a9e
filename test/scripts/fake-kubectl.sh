#!/usr/bin/env bash
# Stands in for kubectl. The working directory has the state of the StatefulSet app: the number of
# `replicas`, whether the pods are `blocked`, and a file in `claims` with the data of each volume.
call=$*
read -r count <count
echo $((++count)) >count
echo "${call//$'\n'/ }" >>calls
[ "$count" != "$FAIL_BEFORE" ] || exit 1
[[ -z $FAILING || $call != *$FAILING* ]] || exit 1
read -r replicas <replicas
read -r blocked <blocked

step() { echo "$1" >>steps; }

start_pods() {
  for ((number = 0; number < replicas; number++)); do
    [ -e "claims/data-app-$number" ] || : >"claims/data-app-$number"
    $blocked || [ -s "claims/data-app-$number" ] || step 'start on an empty volume'
  done
}

case $call in
  get*readyReplicas*) $blocked || echo "$replicas" ;;
  get*jsonpath*)
    while IFS=$'\t' read -r part value; do
      if [[ $call == *"$part"* ]]; then echo "$value"; break; fi
    done <fields ;;
  'get pvc -o name') for claim in claims/*; do echo "persistentvolumeclaim/${claim#*/}"; done ;;
  'get pod -o name') for ((number = 0; number < replicas; number++)); do echo "pod/app-$number"; done ;;
  create*) pod=$(cat); echo "${pod//$'\n'/}" >>temporary-pods; echo pod/temporary ;;
  'exec -i pod/temporary'*) echo "$TRIAL_WARNING" >&2; [[ $(cat) != *damaged* ]] || exit 1 ;;
  'exec -i app-'*) step "restore $3"; cat >"claims/data-$3" ;;
  exec*'kontiki backup'*) cat claims/data-app-0 >now.backup ;;
  exec*cksum*) cksum <now.backup ;;
  exec*' cat '*) head -c "${DOWNLOADED_BYTES:-1000}" now.backup ;;
  'delete persistentvolumeclaim/'*) step "delete ${2#*/}"; rm "claims/${2#*/}" ;;
  exec*' rm '*) step "delete ${!#}" ;;
  scale*) step "scale to $5"; replicas=$5; echo "$5" >replicas; start_pods ;;
  patch*'"delete"'*) step 'unblock the program'; echo false >blocked ;;
  patch*) step 'block the program'; echo true >blocked ;;
  exec*'-- true' | exec*KONTIKI_DATA_DIR* | exec*identity.json) ;;
  'delete pod/temporary'* | 'get pvc app-backups' | config* | wait*) ;;
  *) echo "unknown call: $call" >&2; exit 1 ;;
esac
# The call has taken effect, but the script ends without a chance to clean up.
[ "$count" != "$KILL_AFTER" ] || kill -KILL $PPID
