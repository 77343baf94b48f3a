# Part of start.sh: follows the mounted secrets, so that a new certificate or password needs no restart.

# corelog reloads a key store that is one file. ..data is the kubelet's link to one whole version of the secret.
join_key_store() {
  local version
  version=$(realpath $tls/..data) && cat "$version/tls.key" <(echo) "$version/tls.crt" >$run/node.pem.new || return
  cmp -s $run/node.pem.new $run/node.pem || mv $run/node.pem.new $run/node.pem
}

# Sets each password that this pod has not set yet. A user whose key is removed stays.
set_passwords() {
  local file name password
  for file in $users/* $users/.[!.]*; do
    name=${file##*/}
    [[ -f $file && $name != corelog-node ]] && ! cmp -s "$file" "$run/users/$name" || continue
    cp "$file" $run/password
    password=$(<$run/password)
    if [[ -z $password || $password == *[,[:cntrl:]]* || $password == " "* || $password == *" " ]]; then
      echo "The password of $name is not set: it is empty, has a comma or a control character, or begins or ends with a space."
    else
      echo "SCRAM-SHA-512=password=${password//\\/\\\\}" >$run/password.properties
      ask 30 "$(brokers_except none)" configs --alter --user "$name" --add-config-file $run/password.properties || return
    fi
    mv $run/password "$run/users/$name"
  done
  rm -f $run/users-pending
}

follow_secrets() {
  while sleep 2; do
    [ ! -d $tls ] || join_key_store || true
    if [ -d $run/users ] && { [ ! -e $run/users-pending ] || is_ok "$(get /health)"; }; then set_passwords || true; fi
  done
}

if [ -d $tls ]; then
  for file in tls.crt tls.key ca.crt; do [ -s $tls/$file ] || fail "The secret of tls.secretName needs the key $file."; done
  join_key_store
fi
# One pod is enough to set the passwords.
if [ -d $users ] && [ "$node" = 0 ]; then mkdir -p $run/users && touch $run/users-pending; fi
follow_secrets &
