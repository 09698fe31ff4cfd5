#!/bin/sh
# Scales a ringcache StatefulSet in, one pod at a time, and waits after each until its replicas are rebuilt.
# `kubectl scale` alone stops all surplus pods at once, and with them every copy of some partitions.
# Safe to interrupt and run again.
set -eu

usage() {
  cat >&2 <<'END'
Usage: scale-in.sh STATEFULSET REPLICAS [options of ringcache status]
  REPLICAS        at least 1
  RINGCACHE_USER  NAME:PASSWORD of a user with the role read
  NAMESPACE       default: that of the kubectl context
  WAIT_SECONDS    time limit for each pod, default 900
END
  exit 2
}

fail() {
  printf '%s\n' "$@" >&2
  exit 1
}

kube() {
  kubectl ${NAMESPACE:+--namespace "$NAMESPACE"} "$@"
}

# The password goes through standard input: arguments would show in the API server's audit log.
read_status() {
  printf '%s\n' "${RINGCACHE_USER:-}" |
    kube exec -i "$name-0" -c ringcache -- \
      sh -c 'IFS= read -r RINGCACHE_USER; export RINGCACHE_USER; exec ringcache status --output json "$@"' sh "$@" |
    tr -d ' \n'
}

status_has() {
  printf '%s\n' "$status" | grep -qF "$1"
}

# Until the pod that was removed last has left the partition map and no replica is missing.
await_settled() {
  deadline=$(($(date +%s) + wait_seconds))
  while :; do
    status=$(read_status "$@")
    status_has '"unsettled_partitions":' || fail "Cannot read the status from $name-0. Stopped at $replicas pods."
    if status_has '"unsettled_partitions":0' && ! status_has "\"id\":\"$name-$replicas\""; then return; fi
    [ "$(date +%s)" -lt "$deadline" ] ||
      fail "The cluster has not settled within $wait_seconds s: see ringcache status. Stopped at $replicas pods."
    sleep 1
  done
}

[ $# -ge 2 ] || usage
name=$1 target=$2 wait_seconds=${WAIT_SECONDS:-900}
shift 2
for number in "$target" "$wait_seconds"; do
  case $number in '' | 0* | *[!0-9]*) usage ;; esac
done

replicas=$(kube get statefulset "$name" -o 'jsonpath={.spec.replicas}')
[ "$target" -le "$replicas" ] || fail "$name has only $replicas pods. Use kubectl scale to add more."
await_settled "$@"
while [ "$replicas" -gt "$target" ]; do
  # A node with a disk hands nothing over on SIGTERM.
  if status_has '"disk":true' && status_has '"copies":{"1":'; then
    fail "Some partitions have only one copy (--backups 0, or all pods in one zone). Stopped at $replicas pods."
  fi
  kube scale statefulset "$name" --current-replicas="$replicas" --replicas=$((replicas - 1))
  replicas=$((replicas - 1))
  echo "Waiting until the replicas of $name-$replicas are rebuilt."
  await_settled "$@"
done
echo "$name is scaled to $replicas, and no replica is missing."
