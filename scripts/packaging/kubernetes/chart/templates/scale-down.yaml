{{- $name := .Release.Name }}
{{- if include "corelog.shrinks" . }}
{{- range $step, $when := dict "drain" "pre" "remove" "post" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "corelog.metadata" (list $ (print "-" $step)) | nindent 2 }}
  annotations:
    # A rollback to this revision lowers the count again.
    helm.sh/hook: {{ $when }}-upgrade,{{ $when }}-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $name }}-resize}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "corelog.pod" $ | nindent 6 }}
      containers:
        - name: {{ $step }}
          {{- include "corelog.container" $ | nindent 10 }}
          command: [bash, /etc/corelog/chart/resize.sh, {{ $step }}, {{ quote $.Values.brokers.count }}]
          env:
            {{- include "corelog.variables" $ | nindent 12 }}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {cpu: "1", memory: 1Gi}
          volumeMounts:
            {{- include "corelog.mounts" $ | nindent 12 }}
{{- end }}
{{- end }}
