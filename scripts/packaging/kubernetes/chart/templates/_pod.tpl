{{- /* What the pods of nodes and jobs share. */}}
{{- define "corelog.pod" -}}
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.pods.securityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values.pods $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
volumes:
  - name: chart
    configMap: {name: {{ .Release.Name }}-scripts}
  - name: run
    emptyDir: {medium: Memory, sizeLimit: 16Mi}
  {{- with .Values.tls.secretName }}
  - name: tls
    secret: {secretName: {{ quote . }}}
  {{- end }}
  {{- with .Values.auth.secretName }}
  - name: users
    secret: {secretName: {{ quote . }}}
  {{- end }}
{{- end }}

{{- define "corelog.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "corelog.mounts" -}}
- {name: chart, mountPath: /etc/corelog/chart}
- {name: run, mountPath: /mnt/shared/config}
{{- if .Values.tls.secretName }}
- {name: tls, mountPath: /etc/corelog/tls}
{{- end }}
{{- if .Values.auth.secretName }}
- {name: users, mountPath: /etc/corelog/users}
{{- end }}
{{- end }}

{{- define "corelog.variables" -}}
- name: POD_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
- name: POD_NAMESPACE
  valueFrom:
    fieldRef: {fieldPath: metadata.namespace}
- name: DOMAIN
  value: {{ .Release.Name }}.$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}
- {name: CLUSTER_NAME, value: {{ .Release.Name }}}
- {name: SECURITY_PROTOCOL, value: {{ include "corelog.protocol" . }}}
{{- end }}
