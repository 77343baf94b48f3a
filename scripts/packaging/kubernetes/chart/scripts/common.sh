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
