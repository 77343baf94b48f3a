# Decides whether an empty volume may be formatted. The config map NAME-cluster is the evidence: it has the cluster
# id, the controllers, and a key for each node that has had a volume. The pods write it, so no upgrade resets it.
record=$CLUSTER_NAME-cluster
record_path=/api/v1/namespaces/$POD_NAMESPACE/configmaps/$record
controllers="$CONTROLLERS in $CONTROLLER_PODS"
# Where recover.sh works on its copy of a metadata log.
staged=/var/lib/kafka/data/corelog-recovery
# Token users get a prefix only in a cluster that began with it. Each volume has a copy, because a node must start without the API server.
token_prefix=/var/lib/kafka/data/corelog-token-prefix

field() { [[ ! $response =~ \""$1"\":\"?([^\",]*) ]] || echo "${BASH_REMATCH[1]}"; }

# Reads the config map, after making or completing it. Of several pods the first wins, by resourceVersion.
read_record() {
  if ! api GET "$record_path"; then
    [[ $status == 404* ]] && api PATCH "$record_path?fieldManager=corelog" \
      "{apiVersion: v1, kind: ConfigMap, metadata: {name: \"$record\", labels: {app.kubernetes.io/name: \"$CLUSTER_NAME\"}}}" \
      apply-patch+yaml || return
  fi
  [ -z "$(field controllers)" ] || return 0
  local n version=$(field resourceVersion) cluster_id=$(field id) has_run=$volume_id nodes=
  # With only an id, it was made by hand for an older manifest. If that was changed since, its nodes may have had volumes.
  if [ -n "$cluster_id" ] && [ -z "$has_run" ]; then
    api GET "/apis/apps/v1/namespaces/$POD_NAMESPACE/statefulsets/$CLUSTER_NAME" || return
    [ "$(field generation)" = 1 ] || has_run=yes
  fi
  # The config map may have been deleted under a running cluster, whose id then counts.
  if [ -z "$cluster_id$volume_id" ]; then
    cluster_id=$(timeout 3 corelog cluster cluster-id --bootstrap-server "$others" --command-config $run/client.properties 2>/dev/null |
      sed -n 's/^Cluster ID: //p') || true
    has_run=$cluster_id
    if [ -z "$cluster_id" ] && [[ $roles != *controller ]]; then
      waits "Waiting for a controller to write the config map $record."
      status=409
      return 1
    fi
  fi
  for ((n = 0; n < CONTROLLERS; n++)); do nodes+=${has_run:+,\"node-$((first_voter + n))\":\"formatted\"}; done
  [ -n "$has_run" ] && [ ! -f $token_prefix ] || nodes+=,\"token-prefix\":\"true\"
  cluster_id=${cluster_id:-${volume_id:-${CLUSTER_ID:-$(corelog storage random-uuid)}}}
  api PATCH "$record_path" \
    "{\"metadata\":{\"resourceVersion\":\"$version\"},\"data\":{\"id\":\"$cluster_id\",\"controllers\":\"$controllers\"$nodes}}"
}

# Whether the cluster has outlived this volume: the quorum has a leader, and a running broker has a replica. A new or drained
# broker proves nothing. The controller then decides about the partitions, as under Kafka. Asking for their leaders would wait
# for elections that need this node.
cluster_survives() {
  local topics
  ask 3 "$others" metadata-quorum describe --status >/dev/null || return
  ask 30 "$others" log-dirs --describe | grep -F '"partition":' >/dev/null && return
  topics=$(ask 10 "$others" topics --list) && [ -z "$topics" ]
} 2>/dev/null

# Whether another controller runs with its metadata log. Empty voters that reach it elect no other log, even if they are a majority.
voter_survives() {
  local n host health
  for ((n = 0; n < CONTROLLERS; n++)); do
    ((n != id)) || continue
    host=$CONTROLLER_PODS-$n.$CONTROLLER_PODS.${DOMAIN#*.}
    health=$(get /health "$host")
    # The volume of a pod that is stopping may be about to go too.
    [[ -n $health && ! $health =~ \"(stopping|shutting_down)\" ]] || continue
    [[ $(get /metrics "$host") != *$'\ncorelog_quorum_recovering 0\n'* ]] || return 0
  done
  return 1
}

# Returns when the volume is formatted and recorded.
prepare_volume() {
  local volume_id recorded has_prefix
  rm -rf $staged
  volume_id=$(sed -n 's/^cluster\.id=//p' /var/lib/kafka/data/meta.properties 2>/dev/null) || true
  [ -n "$volume_id" ] || ! compgen -G '/var/lib/kafka/data/*/*.log' >/dev/null ||
    fail "The volume has logs, but its meta.properties is missing or names no cluster. Restore that file, or replace the volume."
  while true; do
    if ! read_record; then
      [[ $status != 409* ]] || continue # another pod was first
      # A node with data does not depend on the API server.
      [ -z "$volume_id" ] || { echo "Cannot use the config map $record. The API server said: $status"; return; }
      waits "Cannot use the config map $record. The API server said: $status"
      continue
    fi
    [ "$(field controllers)" = "$controllers" ] ||
      fail "The controllers cannot change: the cluster has $(field controllers), and this pod is set up for $controllers."
    [ "${volume_id:-$(field id)}" = "$(field id)" ] ||
      echo "The config map $record has the id $(field id), and this volume has $volume_id. Using the volume's."
    [ -z "$volume_id" ] || export CLUSTER_ID=${CLUSTER_ID:-$volume_id}
    recorded=$(field "node-$node") has_prefix=$(field token-prefix)
    [ -z "$volume_id" ] || break
    case ${CORELOG_FORMAT:-} in
      never) fail "The volume is empty, and CORELOG_FORMAT is never." ;;
      if-empty) break ;;
    esac
    [ -n "$recorded" ] || break
    ! cluster_survives || break
    if [[ $roles == *controller ]]; then
      ! voter_survives || break
      waits "Not formatting: node $node has lost its volume, and no controller runs with the metadata. Without that, ALL topics \
would be lost. Start the other nodes, bring the volume back and delete the pod, or copy the metadata: docs/deploy/KUBERNETES.md#a-lost-volume"
    else
      waits "Not formatting: node $node has lost its volume, and no running broker has a replica, or the controllers are down. \
Start the other nodes, bring the volume back and delete the pod, or give up its data: kubectl -n $POD_NAMESPACE patch configmap $record -p '{\"data\":{\"node-$node\":null}}'"
    fi
  done
  if [ -z "$volume_id" ]; then
    export CLUSTER_ID=${CLUSTER_ID:-$(field id)}
    CORELOG_FORMAT=only corelog env:
  fi
  [ -z "$has_prefix" ] || [ -f $token_prefix ] || { : >$token_prefix; sync $token_prefix "${token_prefix%/*}"; }
  until [ -n "$recorded" ] || api PATCH "$record_path" "{\"data\":{\"node-$node\":\"formatted\"}}"; do
    waits "Cannot write the config map $record. The API server said: $status"
  done
}
