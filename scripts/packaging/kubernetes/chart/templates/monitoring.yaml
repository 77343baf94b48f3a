{{- $name := .Release.Name }}
{{- if .Values.metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "corelog.metadata" (list . "") | nindent 2 }}
    {{- with .Values.metrics.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/instance: {{ $name }}}
  podMetricsEndpoints:
    - port: admin
      {{- with .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}-bootstrap.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if .Values.metrics.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "corelog.metadata" (list . "") | nindent 2 }}
    {{- with .Values.metrics.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- /* The operator names a pod monitor's job NAMESPACE/NAME. */}}
  {{- .Files.Get "files/corelog-alerts.yml" | replace "job=\"corelog\"" (printf "job=\"%s/%s\"" .Release.Namespace $name) | fromYaml | toYaml | nindent 2 }}
{{- end }}
