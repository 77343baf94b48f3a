{{- if .Values.networkPolicy.enabled }}
{{- $name := .Release.Name }}
{{- $nodes := uniq (list $name (include "corelog.controllerPods" .)) }}
{{- if not .Values.auth.secretName }}
# No listener asks for a login, so this policy is the only protection.
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "corelog.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [{{ join ", " $nodes }}]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [{{ join ", " $nodes }}, {{ $name }}-resize]}
    - from:
        {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
      ports:
        - {port: client}
        - {port: admin}
        {{- range $port, $_ := include "corelog.servicePorts" . | fromYaml }}
        - {port: {{ $port }}}
        {{- end }}
    {{- if .Values.external.enabled }}
    - ports:
        - {port: external}
    {{- end }}
{{- end }}
