#!/usr/bin/env bash
# Links Kafka's tool names, with their man pages and completions, into the prefix that this script is installed in.
#   link-tools.sh add         never replaces a file or hides a command on the PATH
#   link-tools.sh remove      removes only links that still point to corelog's files
#   link-tools.sh has-kafka   succeeds if Apache Kafka or Confluent Platform is installed
set -euo pipefail
prefix=$(readlink -f "$(dirname "$0")/../../../..")
tools=$prefix/share/corelog/tools

has_kafka() {
  local script
  for script in kafka-run-class{,.sh} {/opt,/usr/local}/{kafka,confluent}*/bin/kafka-run-class{,.sh}; do
    ! command -v "$script" >/dev/null || return 0
  done
  return 1
}

is_ours() { [[ -L $1 && $(readlink "$1") == *share/corelog/tools/* ]]; }

# link PATH: makes PATH below the prefix a relative link to the same path below $tools
link() {
  local up=${1//[^\/]/} at=$prefix/$1
  # Debian's zsh does not read site-functions below /usr/share.
  [[ $prefix != /usr || ! -e /etc/debian_version ]] || at=${at/site-functions/vendor-completions}
  [[ -e $tools/$1 && ! -e $at && ! -L $at ]] || return 0
  [ -d "${at%/*}" ] || mkdir -p "${at%/*}"
  ln -s "${up//\//../}share/corelog/tools/$1" "$at"
}

add() {
  local path name other kafka='' taken=()
  ! has_kafka || kafka=yes
  for path in "$tools"/bin/*; do
    name=${path##*/}
    other=$(PATH=$prefix/bin:$PATH type -P "$name") || true
    # A runbook that formats, starts or stops the other broker must not reach corelog instead.
    if [[ -n $kafka && $name =~ ^kafka-(server|storage) ]] || { [ -n "$other" ] && ! is_ours "$other"; }; then
      taken+=("$name")
      continue
    fi
    for path in "bin/$name" share/{"man/man1/$name.1.gz","bash-completion/completions/$name"} \
      share/{"zsh/site-functions/_$name","fish/vendor_completions.d/$name.fish"}; do link "$path"; done
  done
  [ ${#taken[@]} -eq 0 ] || echo "${#taken[@]} tool names are left to the installed Kafka. All of corelog's are in $tools/bin."
}

remove() {
  local dir
  for dir in "$prefix"/{bin,share/{man/man1,bash-completion,zsh,fish}}; do
    [ ! -d "$dir" ] || find "$dir/" -maxdepth 2 -lname '../*share/corelog/tools/*' -delete
  done
}

case ${1:-} in
  add | remove) "$1" ;;
  has-kafka) has_kafka ;;
  *) echo "usage: $0 add|remove|has-kafka" >&2; exit 2 ;;
esac
