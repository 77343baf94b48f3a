{{- $name := .Release.Name }}
{{- range (include "corelog.sets" . | fromYaml).sets }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "corelog.metadata" (list $ .suffix) | nindent 2 }}
spec:
  clusterIP: None
  # No pod is ready before the pods have found each other by these names.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: {{ $name }}{{ .suffix }}}
  ports:
    {{- if eq .role "broker" }}
    - {name: client, port: 9092}
    - {name: internal, port: 9094}
    {{- end }}
    - {name: controller, port: 9093}
    - {name: admin, port: 9644}
{{- end }}
---
# For bootstrap.servers: one address that stays.
apiVersion: v1
kind: Service
metadata:
  {{- include "corelog.metadata" (list . "-bootstrap") | nindent 2 }}
spec:
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: client, port: 9092}
{{- range $port, $number := include "corelog.servicePorts" . | fromYaml }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "corelog.metadata" (list $ (print "-" $port)) | nindent 2 }}
spec:
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: {{ $port }}, port: {{ $number }}}
{{- end }}
{{- with .Values.external }}
{{- range $id := until (ternary (int $.Values.brokers.count) 0 .enabled) }}
{{- $external := $.Values.external }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "corelog.metadata" (list $ (printf "-external-%d" $id)) | nindent 2 }}
  {{- with $external.annotations }}
  annotations: {{ toJson . | replace "{id}" (toString $id) }}
  {{- end }}
spec:
  type: {{ $external.type }}
  # A broker leads partitions also while it is not ready.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: external
      port: {{ $external.port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.port $id }}
      {{- end }}
{{- end }}
{{- end }}
