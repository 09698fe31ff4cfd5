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
  ALLOW_FEWER_COPIES=true  proceeds even if the remaining pods can't hold all replicas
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

# Prints why the pods that remain at $target can't hold every partition with its replicas, or nothing if they can.
# Each line of the input is one JSON object up to its first nested one.
obstacle() {
  printf '%s\n' "$status" | tr '{' '\n' | awk -v name="$name" -v target="$target" '
    function field(key,  value) {
      if (!match($0, "\"" key "\":(\"[^\"]*\"|[0-9]+)")) return ""
      value = substr($0, RSTART + length(key) + 3, RLENGTH - length(key) - 3)
      gsub(/"/, "", value)
      return value
    }
    function remains(id,  ordinal) {
      ordinal = substr(id, length(name) + 2)
      return !(index(id, name "-") == 1 && ordinal ~ /^[0-9]+$/ && ordinal + 0 >= target + 0)
    }
    function require(what, needed, available) {
      if (needed <= available) return
      printf "%s %.0f MB, but %.0f MB would remain, and --eviction is none\n", what, needed / 1048576, available / 1048576
      exit
    }
    /"members":\[/ { backups = field("backups") + 0; eviction = field("eviction") }
    /"peer":/ && /"dead":""/ && /"leaving":false/ && remains(field("id")) { pods++; if (!in_zone[field("zone")]++) zones++; zone_of[field("id")] = field("zone") }
    /"memory_max_bytes":/ { used += field("memory_bytes"); if (remains(sampled)) limit[sampled] = field("memory_max_bytes") }
    match($0, /"[^"]*":$/) { sampled = substr($0, RSTART + 1, RLENGTH - 3) }
    END {
      if (pods <= backups) { print "--backups " backups " needs at least " backups + 1 " pods"; exit }
      if (eviction != "none") exit
      for (id in limit) { room += limit[id]; zone_room[zone_of[id]] += limit[id] }
      require("entries and replicas take", used, room)
      if (backups == 0) exit
      # Every partition has a copy outside each zone, and all copies but one outside each pod.
      copy = used / (backups + 1)
      for (zone in zone_room) if (zones > 1 && zone != "") require("the copies outside zone " zone " take", copy, room - zone_room[zone])
      for (id in limit) require("the copies outside " id " take", copy * backups, room - limit[id])
    }'
}

# Counts existing copies, because the cluster doesn't report a replica as missing if no node is eligible for it.
is_fully_replicated() {
  backups=$(printf '%s\n' "$status" | sed 's/.*"backups":\([0-9]*\),"members".*/\1/')
  fewest=$(printf '%s\n' "$status" | sed 's/.*"copies":{"\([0-9]*\)".*/\1/')
  [ "$fewest" -gt "$backups" ]
}

# Waits until the last removed pod has left the partition map and no replica is missing.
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
    fail "Some partitions have only one copy (--backups 0). Stopped at $replicas pods."
  fi
  why=$(obstacle)
  if [ -n "$why" ] && [ "${ALLOW_FEWER_COPIES:-}" != true ]; then
    fail "Refusing to scale to $target: $why. Stopped at $replicas pods." \
      "To accept fewer copies, set ALLOW_FEWER_COPIES=true."
  fi
  kube scale statefulset "$name" --current-replicas="$replicas" --replicas=$((replicas - 1))
  replicas=$((replicas - 1))
  echo "Waiting until the replicas of $name-$replicas are rebuilt."
  await_settled "$@"
done
if ! is_fully_replicated; then
  result="$name is scaled to $replicas, but some partitions have only $fewest of $((backups + 1)) copies."
  [ "${ALLOW_FEWER_COPIES:-}" = true ] || fail "$result"
  echo "$result"
elif [ "$backups" -eq 0 ]; then
  echo "$name is scaled to $replicas. With --backups 0, every partition has one copy."
else
  echo "$name is scaled to $replicas, and no replica is missing."
fi
