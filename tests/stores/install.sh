#!/usr/bin/env bash
# install.sh DIR: installs MinIO from conda-forge into DIR/minio. With LONG set, also Azurite from npm into DIR/azurite.
set -euo pipefail
tools=$1
minio=2025.01.20.14.49.07 azurite=3.38.0

if [ "$(cat "$tools/minio/installed" 2>/dev/null)" != "$minio" ]; then
  conda=$(command -v micromamba || command -v mamba || command -v conda) ||
    { echo "The tests of object stores need micromamba, mamba or conda on the PATH to install MinIO." >&2; exit 1; }
  rm -rf "$tools/minio"
  "$conda" create -y -q -p "$tools/minio" --override-channels -c conda-forge "minio-server=$minio"
  echo "$minio" >"$tools/minio/installed"
fi
if [ -n "${LONG:-}" ] && [ "$(cat "$tools/azurite/installed" 2>/dev/null)" != "$azurite" ]; then
  npm install --prefix "$tools/azurite" --no-audit --no-fund --ignore-scripts "azurite@$azurite"
  echo "$azurite" >"$tools/azurite/installed"
fi
