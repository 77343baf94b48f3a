#!/usr/bin/env bash
# Writes corelog.yaml from the chart, and copies the alert rules into the chart. It needs helm.
#   generate.sh [DIR]     writes below DIR instead of this folder
set -euo pipefail
here=$(dirname "$(realpath "$0")")
output=${1:-$here}

install -D -m 644 "$here/../../../tuning/prometheus/corelog-alerts.yml" "$output/chart/files/corelog-alerts.yml"
{
  echo "# Three nodes that are both broker and controller. See docs/deploy/KUBERNETES.md: it needs your image."
  echo "# generate.sh makes this file from the chart. Edit your own copy."
  # Without a namespace, the file goes wherever kubectl is told. The chart's corelog.anyNamespace knows this name.
  helm template corelog "$here/chart" --namespace NONE --kube-version 1.30.0 --values "$here/manifest-values.yaml" |
    sed '/^ *namespace: "NONE"$/d; /^# Source: /d; /^$/d'
} >"$output/corelog.yaml"
