#!/usr/bin/env bash
# Lays out what every installation has, for the packages, the archive, the image and install.sh.
#   stage.sh BINARY DIR     creates DIR/bin and DIR/share; all links are relative
# The bench is taken from beside BINARY, if it was built.
# The binary writes the man pages. EMULATOR is the command that runs one of another architecture.
set -euo pipefail
[ $# -eq 2 ] || { echo "usage: $0 BINARY DIR" >&2; exit 2; }
binary=$(realpath -e "$1") prefix=$2 share=$2/share/corelog
checkout=$(readlink -f "$(dirname "$0")/../..")
read -ra emulator <<<"${EMULATOR:-}"
umask 022

install -D "$binary" "$prefix/bin/corelog"
[ ! -f "${binary%/*}/bench" ] || install "${binary%/*}/bench" "$prefix/bin/corelog-bench"
install -D -t "$share/scripts" "$checkout"/scripts/{kafka-*,corelog-env,tune,install}.sh
install -D -t "$share/scripts/packaging" "$checkout"/scripts/packaging/{link-tools,next-steps,set-up-service}.sh
ln -s ../../../bin/corelog "$share/scripts/corelog"
cp -r --no-preserve=mode "$checkout/tuning" "$share/tuning"
cp -r --no-preserve=mode "$checkout/docs" "$share/doc"
install -m 644 -t "$share/doc" "$checkout/LICENSE"

"${emulator[@]}" "$binary" shell-files "$prefix/share"
gzip -9n "$prefix"/share/man/man1/*.1

# Files with Kafka's names stay in a directory of our own; link-tools.sh publishes those that are free.
mkdir -p "$share"/tools/{bin,share/man/man1}
for dir in bash-completion/completions zsh/site-functions fish/vendor_completions.d; do
  mkdir -p "$share/tools/share/$dir"
  mv "$prefix/share/$dir"/*kafka-* "$share/tools/share/$dir"
done
"${emulator[@]}" "$binary" scripts | while IFS=$'\t' read -r script kind subcommand _; do
  for name in "$script" "${script%.sh}"; do
    case $kind:$name in
      tool:*)
        ln -s ../../../../bin/corelog "$share/tools/bin/$name"
        ln -s "../../../../../man/man1/corelog-$subcommand.1.gz" "$share/tools/share/man/man1/$name.1.gz" ;;
      shell:*) ln -s "../../scripts/$script" "$share/tools/bin/$name" ;;
      removed:kafka-*) ln -s ../../../../bin/corelog "$share/tools/bin/$name" ;; # prints its successor
    esac
  done
done
