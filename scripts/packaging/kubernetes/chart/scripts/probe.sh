# probe.sh started|ready. What it prints appears in the pod's events.
. "${0%/*}/common.sh"

if [ "$1" = started ]; then
  { : <>/dev/tcp/127.0.0.1/9644; } 2>/dev/null || fail "$(cat $run/waits 2>/dev/null || echo "corelog does not listen yet.")"
  exit
fi

response=$(get /ready)
[ -n "$response" ] || fail "/ready does not answer."
is_ok "$response" || fail "${response##*$'\n'}"
[ ! -e $run/users-pending ] || fail "The users' passwords are not set yet."
