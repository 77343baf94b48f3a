apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "corelog.metadata" (list . "-scripts") | nindent 2 }}
data:
  {{- range $path, $_ := .Files.Glob "scripts/*" }}
  {{- if or (ne (base $path) "secrets.sh") (ne (include "corelog.protocol" $) "PLAINTEXT") }}
  {{ base $path }}: |
    {{- regexReplaceAll "(?m)^ +$" ($.Files.Get $path | trim | nindent 4) "" }}
  {{- end }}
  {{- end }}
