# probe.sh started|ready. What it prints appears in the pod's events.
. "${0%/*}/common.sh"

if [ "$1" = started ]; then
  { : <>/dev/tcp/127.0.0.1/9644; } 2>/dev/null || fail "$(cat $run/waits 2>/dev/null || echo "corelog does not listen yet.")"
  exit
fi

# Without a quorum, or with a full disk, a broker still serves some requests. All brokers may be in that state.
serves_in_part() { [[ $1 == *'phase="serving"'* && $1 =~ membership=\"(cut_off|active)\" ]]; }

# Then the one with the lowest id stays in the bootstrap service. Only the API server can tell that from a fault of this broker alone.
is_needed_for_bootstrap() {
  local other address
  api GET "/apis/discovery.k8s.io/v1/namespaces/$POD_NAMESPACE/endpointslices?labelSelector=kubernetes.io/service-name%3D$CLUSTER_NAME-bootstrap" || return
  read -r other address < <(echo "$response" | sed 's/"addresses":/\n/g' |
    sed -En 's/^\["([^"]+)".*"ready":true.*"targetRef":[^}]*"name":"[^"]*-([0-9]+)".*/\2 \1/p' | grep -v "^$id " | sort -n) || return 0
  ((other > id)) && serves_in_part "$(get /ready "$address")"
}

answer=$(get /ready)
[ -n "$answer" ] || fail "/ready does not answer."
is_ok "$answer" || { serves_in_part "$answer" && is_needed_for_bootstrap; } || fail "${answer##*$'\n'}"
[ ! -e $run/users-pending ] || fail "The users' passwords are not set yet."
