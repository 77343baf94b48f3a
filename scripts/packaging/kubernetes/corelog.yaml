# Three nodes that are both broker and controller. See docs/deploy/KUBERNETES.md: it needs your image.
# generate.sh makes this file from the chart. Edit your own copy.
---
# No listener asks for a login, so this policy is the only protection.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: corelog
  labels:
    app.kubernetes.io/name: corelog
    app.kubernetes.io/instance: corelog
spec:
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [corelog]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [corelog, corelog-resize]}
    - from:
        - podSelector: {}
      ports:
        - {port: client}
        - {port: admin}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: corelog
  labels:
    app.kubernetes.io/name: corelog
    app.kubernetes.io/instance: corelog
spec:
  # One less than the replicas. maxUnavailable would allow an eviction also after the set was scaled down by hand.
  minAvailable: 2
  selector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: ["corelog"]}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: corelog-node
  labels:
    app.kubernetes.io/name: corelog
    app.kubernetes.io/instance: corelog
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: corelog-scripts
  labels:
    app.kubernetes.io/name: corelog
    app.kubernetes.io/instance: corelog
data:
  common.sh: |
    # What the scripts share. The pod's variables are their arguments.
    # They use no here-strings: bash puts a long one into /tmp, which is read-only.
    set -euo pipefail
    scripts=/etc/corelog/chart tls=/etc/corelog/tls users=/etc/corelog/users
    # It lasts as long as the pod. `corelog env:` reads server.properties here, and KAFKA_ variables override it.
    run=/mnt/shared/config
    account=/var/run/secrets/kubernetes.io/serviceaccount
    id=${POD_NAME##*-}
    fail() { echo "$*" >&2; exit 1; }
    # The brokers to ask, without the one given. A name without a pod does no harm.
    brokers_except() {
      local n list=
      for n in 0 1 2 3; do [ "$n" = "$1" ] || list+=,$CLUSTER_NAME-$n.$DOMAIN:9094; done
      echo "${list#,}"
    }
    # The node's own login, as client properties.
    node_login() {
      [ -s $users/corelog-node ] || fail "The secret of auth.secretName needs the key corelog-node, with the nodes' password."
      local password=$(<$users/corelog-node)
      [[ $password =~ ^[A-Za-z0-9+/=_.-]+$ ]] || fail "The password of corelog-node may have only letters, digits and + / = _ . -"
      echo "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"corelog-node\" password=\"$password\"${1:+ user_corelog-node=\"$password\"};"
    }
    write_client_properties() {
      local login
      echo "security.protocol=$SECURITY_PROTOCOL"
      [ ! -d $tls ] || printf '%s\n' ssl.truststore.type=PEM ssl.truststore.location=$tls/ca.crt
      [ ! -d $users ] || { login=$(node_login); printf '%s\n' sasl.mechanism=PLAIN "sasl.jaas.config=$login"; }
    } >$run/client.properties
    # ask SECONDS BROKERS TOOL ARGUMENT...
    ask() { timeout "$1" corelog "$3" --bootstrap-server "$2" --command-config $run/client.properties "${@:4}"; }
    # api METHOD PATH [BODY [PATCH-TYPE]]: sets status and response.
    api() {
      local body=${3:-} host=$KUBERNETES_SERVICE_HOST
      [[ $host != *:* ]] || host=[$host]
      response=$(printf '%s %s HTTP/1.0\r\nAuthorization: Bearer %s\r\nContent-Type: application/%s\r\nContent-Length: %d\r\n\r\n%s' \
        "$1" "$2" "$(cat $account/token)" "${4:-merge-patch+json}" ${#body} "$body" |
        timeout 5 openssl s_client -quiet -connect "$host:$KUBERNETES_SERVICE_PORT" -servername kubernetes.default.svc \
          -CAfile $account/ca.crt -verify_hostname kubernetes.default.svc -verify_return_error 2>/dev/null || true
        echo end)
      status=nothing
      [[ $response != HTTP/* ]] || status=${response%%$'\r'*} status=${status#* }
      # A key that is missing allows formatting, so a truncated response is an error. Only the end of the JSON has a newline.
      [[ $status != 20* || $response == *$'}\nend' ]] || status="an incomplete response"
      [[ $status == 20* ]]
    }
    # get PATH [ADDRESS]: prints the response of a node's admin listener. The image has no curl.
    get() {
      local request="GET $1 HTTP/1.0\r\n\r\n" host=${2:-127.0.0.1}
      if [ -d $tls ]; then
        [[ $host != *:* ]] || host=[$host]
        printf "$request" | timeout 3 openssl s_client -quiet -connect "$host:9644" || true
      else
        timeout 3 bash -c '{ printf "$0" >&3 && cat <&3; } 3<>"/dev/tcp/$1/9644"' "$request" "$host" || true
      fi
    } 2>/dev/null
    is_ok() { [[ $1 == HTTP/1.?\ 200* ]]; }
  probe.sh: |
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
  recover.sh: |
    # Restores a controller's metadata log onto its empty volume, from a tar archive of another node's log on standard input.
    # meta.properties comes last: with that file alone, a restart in the middle would begin an empty cluster.
    . "${0%/*}/common.sh"
    . $scripts/volume.sh
    data=/var/lib/kafka/data
    [ "$POD_NAME" = "$CONTROLLER_PODS-$id" ] && ((id < CONTROLLERS)) || fail "This pod is not a controller."
    files=$(ls -I lost+found $data)
    [ -z "$files" ] || fail "$data is not empty. Nothing was changed."
    api GET "$record_path" || fail "Cannot read the config map $record. The API server said: $status"
    trap 'rm -rf $staged' EXIT
    export KAFKA_LOG_DIRS=$staged
    corelog storage format --config env: --cluster-id="$(field id)"
    tar -C $staged -x
    compgen -G "$staged/__cluster_metadata-0/*.log" >/dev/null || fail "The input has no metadata log. Nothing was changed."
    if [ "$CONTROLLERS" = 1 ]; then
      corelog storage recover-quorum --config env: --execute
    else
      # quorum-state has the source node's vote. Without that file, this voter waits for all others, and they elect the best log.
      rm -f $staged/__cluster_metadata-0/quorum-state
    fi
    for file in $staged/*; do [ "$file" = $staged/meta.properties ] || mv "$file" $data; done
    sync -f $data
    mv $staged/meta.properties $data
    sync -f $data
  resize.sh: |
    # resize.sh drain COUNT    moves all replicas off the brokers with an id of COUNT or more, and prints the StatefulSet's patch
    # resize.sh remove COUNT   unregisters those brokers, once their pods are gone
    # A further argument is the first id that a failed upgrade has drained. Of those brokers, the ones that stay take replicas again.
    . "${0%/*}/common.sh"
    [[ $* =~ ^(drain|remove)\ [1-9][0-9]*(\ [1-9][0-9]*)?$ ]] || fail "usage: resize.sh drain|remove COUNT [FIRST-DRAINED]"
    [ -e $run/client.properties ] || write_client_properties
    staying=$(for ((n = 0; n < $2 && n < 3; n++)); do echo "$CLUSTER_NAME-$n.$DOMAIN:9094"; done | paste -sd,)
    node() { ask 0 "$staying" node "$@" >&2; }
    brokers=$(corelog cluster list-endpoints --include-fenced-brokers --bootstrap-server "$staying" --command-config $run/client.properties |
      sed -En 's/^([0-9]+) .*/\1/p')
    [ -n "$brokers" ] || fail "The cluster lists no broker."
    leaving=
    for broker in $brokers; do
      if ((broker >= $2)); then
        leaving+=" $broker"
      elif ((broker >= ${3:-$2})); then
        node drain "$broker" --cancel
      fi
    done
    if [ "$1" = drain ]; then
      # All drains begin first, so that no replica moves to a broker that leaves next.
      begun=
      for broker in $leaving; do
        if ! node drain "$broker" --dry-run; then
          for other in $begun; do node drain "$other" --cancel; done
          fail "The cluster cannot do with $2 brokers. No broker was removed.${begun:+ Replicas may already have moved off these brokers:$begun}"
        fi
        node drain "$broker" --timeout 1 &>/dev/null || true
        begun+=" $broker"
      done
    fi
    for broker in $leaving; do node "$1" "$broker"; done
    [ "$1" != drain ] ||
      printf '{"metadata":{"annotations":{"corelog/brokers":"%d","corelog/drained":"%d brokers at %(%s)T"}},"spec":{"replicas":%d}}\n' "$2" "$2" -1 "$2"
  start.sh: |
    # The container's command: configures the node, checks its volume, and becomes corelog.
    . "${0%/*}/common.sh"
    . $scripts/volume.sh
    trap 'exit 143' TERM # process 1 has no default action
    node=$id roles=$ROLE first_voter=1000
    [ "$CONTROLLER_PODS" != "$CLUSTER_NAME" ] || first_voter=0
    if [ "$ROLE" = controller ]; then
      node=$((first_voter + id))
    elif ((first_voter == 0 && id < CONTROLLERS)); then
      roles=broker,controller
    fi
    others=$(brokers_except "$node")
    # Logs why the node has not started, once, and leaves that for the startup probe.
    waits() {
      [ "$1" = "$(cat $run/waits 2>/dev/null)" ] || echo "$1" | tee $run/waits
      sleep 2 & wait $!
    }
    write_properties() {
      local n host=$POD_NAME.$DOMAIN listeners= advertised= voters= domain=$CONTROLLER_PODS.${DOMAIN#*.}
      [ "$ROLE" = broker ] || host=$POD_NAME.$domain
      for ((n = 0; n < CONTROLLERS; n++)); do voters+=,$((first_voter + n))@$CONTROLLER_PODS-$n.$domain:9093; done
      listen() { listeners+=,$1://:$2 advertised+=,$1://${3:-$host:$2}; }
      [ "$ROLE" != broker ] || { listen CLIENT 9092; listen INTERNAL 9094; }
      [[ $roles != *controller ]] || listen CONTROLLER 9093
      [ -z "${EXTERNAL_HOST:-}" ] || listen EXTERNAL 9095 "${EXTERNAL_HOST//'{id}'/$id}:$((EXTERNAL_PORT + EXTERNAL_PORT_STEP * id))"
      printf '%s\n' "$PROPERTIES"
      printf '%s\n' "node.id=$node" "process.roles=$roles" "controller.quorum.voters=${voters#,}" \
        "listeners=${listeners#,}" "advertised.listeners=${advertised#,}"
      [ -z "${rack:-}" ] || echo "broker.rack=$rack"
      if [ -d $users ]; then
        local login
        login=$(node_login accepted)
        printf 'listener.name.%s.plain.sasl.jaas.config=%s\n' internal "$login" controller "$login"
      fi
    } >$run/server.properties
    if [ -n "${RACK_LABEL:-}" ]; then
      until api GET "/api/v1/nodes/$NODE_NAME" && rack=$(field "$RACK_LABEL") && [ -n "$rack" ]; do
        waits "No rack: cannot read the label $RACK_LABEL of the machine $NODE_NAME. The API server said: $status"
      done
    fi
    write_client_properties
    write_properties
    # For the tools in kubectl exec.
    corelog profile add node --replace --bootstrap-server "$(brokers_except none)" --command-config $run/client.properties &>/dev/null
    if [ -d $tls ] || [ -d $users ]; then . $scripts/secrets.sh; fi
    prepare_volume
    if [ -f $token_prefix ] && [[ $'\n'$PROPERTIES != *$'\n'corelog.oauthbearer.username.prefix=* ]]; then
      echo corelog.oauthbearer.username.prefix=oauth: >>$run/server.properties
    fi
    rm -f $run/waits
    CORELOG_FORMAT=never exec corelog env:
  volume.sh: |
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
---
# For volume.sh and probe.sh.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: corelog-node
  labels:
    app.kubernetes.io/name: corelog
    app.kubernetes.io/instance: corelog
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [corelog-cluster], verbs: [get, create, patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [corelog], verbs: [get]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: corelog-node
  labels:
    app.kubernetes.io/name: corelog
    app.kubernetes.io/instance: corelog
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: corelog-node}
subjects:
  - {kind: ServiceAccount, name: corelog-node}
---
apiVersion: v1
kind: Service
metadata:
  name: corelog
  labels:
    app.kubernetes.io/name: corelog
    app.kubernetes.io/instance: corelog
spec:
  clusterIP: None
  # No pod is ready before the pods have found each other by these names.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: corelog}
  ports:
    - {name: client, port: 9092}
    - {name: internal, port: 9094}
    - {name: controller, port: 9093}
    - {name: admin, port: 9644}
---
# For bootstrap.servers: one address that stays.
apiVersion: v1
kind: Service
metadata:
  name: corelog-bootstrap
  labels:
    app.kubernetes.io/name: corelog
    app.kubernetes.io/instance: corelog
spec:
  selector: {app.kubernetes.io/name: corelog}
  ports:
    - {name: client, port: 9092}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: corelog
  labels:
    app.kubernetes.io/name: corelog
    app.kubernetes.io/instance: corelog
  annotations:
    corelog/guard: "all.namespaces"
    corelog/brokers: "3"
spec:
  serviceName: corelog
  replicas: 3
  # OrderedReady would wait for the first pod, which waits for a second voter.
  podManagementPolicy: Parallel
  # Without a rollingUpdate block, a deleted pod returns in its old revision, unless the roll has reached it or it is next.
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: corelog}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: corelog
        app.kubernetes.io/instance: corelog
    spec:
      # A stop moves the leaders and flushes the logs.
      terminationGracePeriodSeconds: 300
      serviceAccountName: corelog-node
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      volumes:
        - name: chart
          configMap: {name: corelog-scripts}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: corelog}
        # Pods share a machine only if every machine has one, as on a laptop.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app.kubernetes.io/name: corelog}
      containers:
        - name: corelog
          image: registry.example.com/corelog:VERSION
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          terminationMessagePolicy: FallbackToLogsOnError
          command: [bash, /etc/corelog/chart/start.sh]
          # A KAFKA_ variable sets any key.
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: corelog.$(POD_NAMESPACE).svc.cluster.local
            - {name: CLUSTER_NAME, value: corelog}
            - {name: SECURITY_PROTOCOL, value: PLAINTEXT}
            - {name: ROLE, value: broker}
            # In the pod, so that a wrong key reaches only the pods that a roll has replaced. Write $ as $$.
            - name: PROPERTIES
              value: |
                controller.listener.names=CONTROLLER
                corelog.admin.listener=:9644
                corelog.balancer.mode=off
                corelog.dns.cache.ms=65000
                corelog.standalone=false
                default.replication.factor=3
                initial.broker.registration.timeout.ms=1800000
                inter.broker.listener.name=INTERNAL
                listener.security.protocol.map=CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT
                log.dirs=/var/lib/kafka/data
                min.insync.replicas=2
            # The voters are static: these two cannot change.
            - {name: CONTROLLERS, value: "3"}
            - {name: CONTROLLER_PODS, value: corelog}
            - {name: XDG_CONFIG_HOME, value: /mnt/shared/config}
          ports:
            - {name: client, containerPort: 9092}
            - {name: internal, containerPort: 9094}
            - {name: controller, containerPort: 9093}
            - {name: admin, containerPort: 9644}
          # Restarts never depend on /health: they would bring back neither a quorum nor disk space.
          startupProbe:
            exec:
              command: [bash, /etc/corelog/chart/probe.sh, started]
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            tcpSocket: {port: admin}
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            exec:
              command: [bash, /etc/corelog/chart/probe.sh, ready]
            periodSeconds: 5
            timeoutSeconds: 5
          # corelog runs one thread for each whole CPU of the limit. The memory limit includes the page cache.
          resources:
            limits:
              cpu: "2"
              memory: 4Gi
            requests:
              cpu: "2"
              memory: 4Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: chart, mountPath: /etc/corelog/chart}
            - {name: run, mountPath: /mnt/shared/config}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: corelog.all.namespaces.roll
  annotations: {helm.sh/resource-policy: keep}
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    objectSelector:
      matchLabels: {app.kubernetes.io/name: corelog}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}
  matchConditions:
    - name: by-the-statefulset-controller
      expression: >-
        request.userInfo.username == 'system:serviceaccount:kube-system:statefulset-controller' ||
        'system:masters' in request.userInfo.groups && !has(request.options.propagationPolicy) && !has(oldObject.metadata.deletionTimestamp)
  variables:
    - {name: ready, expression: "params.status.replicas > params.spec.replicas ? 0 : params.status.?readyReplicas.orValue(0)"}
    - name: isRoll
      expression: >-
        'corelog/guard' in params.metadata.?annotations.orValue({}) &&
        oldObject.metadata.ownerReferences.exists(owner, owner.uid == params.metadata.uid) &&
        int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) < params.spec.replicas
    - name: runs
      expression: oldObject.status.?containerStatuses.orValue([]).exists(container, container.?started.orValue(false))
    - name: isLastReplaced
      expression: >-
        oldObject.metadata.labels['controller-revision-hash'] != params.status.currentRevision && variables.ready + 1 == params.spec.replicas &&
        !oldObject.status.conditions.exists(condition, condition.type == 'Ready' && condition.status == 'True')
  validations:
    - expression: "!variables.isRoll || !variables.runs || params.spec.replicas == 1 || variables.ready >= params.spec.replicas || variables.isLastReplaced"
      message: The roll waits until all pods are ready. To go on regardless, use kubectl delete pod
---
# helm template, kubectl scale and most rollbacks run no drain. Scaling to 0 only stops the cluster.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: corelog.all.namespaces.scale-down
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConditions:
    - name: made-from-this-file
      expression: "params.metadata.?annotations[?'corelog/guard'].orValue('') == 'all.namespaces'"
  matchConstraints:
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [statefulsets, statefulsets/scale], resourceNames: [corelog]}
  variables:
    - {name: replicas, expression: "object.spec.?replicas.orValue(0)"}
    - {name: brokers, expression: "int(object.metadata.?annotations[?'corelog/brokers'].orValue('0'))"}
    - name: shrinks
      expression: >-
        (variables.replicas > 0 && variables.replicas < oldObject.spec.?replicas.orValue(0)) ||
        variables.brokers < int(oldObject.metadata.?annotations[?'corelog/brokers'].orValue('0'))
    - {name: drained, expression: "object.metadata.?annotations[?'corelog/drained'].orValue('')"}
    - name: isDrained
      expression: >-
        variables.drained.startsWith(string(variables.replicas) + ' ') &&
        variables.drained != oldObject.metadata.?annotations[?'corelog/drained'].orValue('')
  validations:
    - expression: "!variables.shrinks || variables.isDrained"
      message: Brokers must be drained before they are removed. Use helm upgrade, or see docs/deploy/KUBERNETES.md#add-or-remove-brokers
    - expression: >-
        request.?subResource.orValue('') != 'scale' || variables.replicas in [0, int(oldObject.spec.?replicas.orValue(0))] ||
        (oldObject.spec.?replicas.orValue(0) == 0 && variables.replicas >= 3)
      message: Scale only to 0 and back. For another number of brokers, change brokers.count
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: corelog.all.namespaces.roll
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: corelog.all.namespaces.roll
  paramRef: {name: corelog, parameterNotFoundAction: Allow}
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: corelog.all.namespaces.scale-down
spec:
  policyName: corelog.all.namespaces.scale-down
  paramRef: {name: corelog, parameterNotFoundAction: Allow}
  validationActions: [Deny]
