# probe.sh started|ready. What it prints appears in the pod's events.
. "${0%/*}/common.sh"

if [ "$1" = started ]; then
  { : <>/dev/tcp/127.0.0.1/9644; } 2>/dev/null || fail "$(cat $run/waits 2>/dev/null || echo "corelog does not listen yet.")"
  exit
fi

is_cut_off() { [[ $1 == *'membership="cut_off"'* ]]; }

# Without a quorum all brokers are cut off, and go on serving. The first of them stays in the bootstrap service.
# Only the API server can tell that from the case that this broker alone has lost its network.
is_needed_without_quorum() {
  local other address
  api GET "/apis/discovery.k8s.io/v1/namespaces/$POD_NAMESPACE/endpointslices?labelSelector=kubernetes.io/service-name%3D$CLUSTER_NAME-bootstrap" || return
  read -r other address < <(sed 's/"addresses":/\n/g' <<<"$response" |
    sed -En 's/^\["([^"]+)".*"ready":true.*"targetRef":[^}]*"name":"[^"]*-([0-9]+)".*/\2 \1/p' | grep -v "^$id " | sort -n) || return 0
  ((other > id)) && is_cut_off "$(get /ready "$address")"
}

answer=$(get /ready)
[ -n "$answer" ] || fail "/ready does not answer."
is_ok "$answer" || { is_cut_off "$answer" && is_needed_without_quorum; } || fail "${answer##*$'\n'}"
[ ! -e $run/users-pending ] || fail "The users' passwords are not set yet."
