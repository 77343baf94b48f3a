apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "corelog.metadata" (list . "-scripts") | nindent 2 }}
data:
  {{- range (include "corelog.sets" . | fromYaml).sets }}
  {{ .role }}.properties: |
    {{- include "corelog.properties" (list $ .role) | trim | nindent 4 }}
  {{- end }}
  {{- range $path, $_ := .Files.Glob "scripts/*" }}
  {{- if or (ne (base $path) "secrets.sh") (ne (include "corelog.protocol" $) "PLAINTEXT") }}
  {{ base $path }}: |
    {{- regexReplaceAll "(?m)^ +$" ($.Files.Get $path | trim | nindent 4) "" }}
  {{- end }}
  {{- end }}
