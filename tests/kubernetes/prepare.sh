#!/usr/bin/env bash
# Installs Kubernetes and Helm into TOOLS/kubernetes, once: prepare.sh TOOLS.
# The images of these tests are made from TOOLS/bare-root, which tests/packages/prepare.sh makes.
set -euo pipefail
[ $# -eq 1 ] || { echo "usage: $0 TOOLS" >&2; exit 2; }

# Only root can run the node. Others still get Helm, for the tests of the templates.
if [ "$(id -u)" -eq 0 ] && ! { command -v nft && command -v ip; } >/dev/null; then
  install() { DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y -q --no-install-recommends nftables iproute2; }
  install || { apt-get update -q && install; }
fi
KUBE_TOOLS=$1/kubernetes "$(dirname "$0")/node.sh" install
