#!/usr/bin/env bash
# Fetches the schema registry's Go, JavaScript and Java clients, each pinned: install.sh TOOLS.
set -euo pipefail
cd "$(dirname "$0")"
to=$1/registry-clients
stamp=$(cat install.sh pom.xml franz-go/* | sha256sum)
[ "$(cat "$to/installed" 2>/dev/null)" != "$stamp" ] || exit 0
rm -rf "$to"; mkdir -p "$to"

(cd franz-go && go build -o "$to/franz-go-sr" .)
npm install --silent --no-audit --no-fund --ignore-scripts --prefix "$to" @kafkajs/confluent-schema-registry@4.1.0
mvn -q -B dependency:copy-dependencies -DoutputDirectory="$to/jars"
echo "$stamp" > "$to/installed"
