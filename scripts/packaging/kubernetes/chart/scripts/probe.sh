# probe.sh started|ready. What it prints appears in the pod's events.
. "${0%/*}/common.sh"

if [ "$1" = started ]; then
  { : <>/dev/tcp/127.0.0.1/9644; } 2>/dev/null || fail "$(cat $run/waits 2>/dev/null || echo "corelog does not listen yet.")"
  exit
fi

# Ready means that an update or a drain may take the next pod.
response=$(health)
# An event is cut short, so the fields that give the reason come first.
said() { echo /health: $(grep -Eo '"(status|membership|quorum_state)":"[^"]*"' <<<"$response") "${response##*$'\r\n'}"; }
[ -n "$response" ] || fail "/health does not answer."
is_healthy "$response" || fail "$(said)"
if [[ $response =~ \"replicas_out_of_sync\":([1-9][0-9]*) ]]; then
  # Replicas that are moving here do not count, or a drain could make all brokers unready.
  lagging=${BASH_REMATCH[1]}
  moving=$(ask 3 "$POD_NAME.$DOMAIN:9094" topics --describe 2>/dev/null |
    grep -E "Adding Replicas: ([0-9]+,)*$id\b" | grep -Evc "Isr: ([0-9]+,)*$id\b") || true
  ((moving >= lagging)) || fail "$((lagging - moving)) replicas are out of sync. $(said)"
fi
[ ! -e $run/users-pending ] || fail "The users' passwords are not set yet."
[ ! -e $run/ready-from ] || ((EPOCHSECONDS >= $(<$run/ready-from))) || fail "DNS caches may still have this pod's old address."
