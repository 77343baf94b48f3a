{{- $name := .Release.Name }}
{{- $shrinks := include "corelog.shrinks" . }}
{{- /* This config map lasts from a drain's start to the upgrade's end. If that upgrade fails, the next one finishes or cancels the drain. */}}
{{- $unfinished := and .Release.IsUpgrade (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-resize")) }}
{{- $firstDrained := min .Values.brokers.count (dig "data" "firstDrained" .Values.brokers.count ($unfinished | default dict)) }}
{{- range $step, $when := dict "drain" "pre" "remove" "post" }}
{{- if or $shrinks (and $unfinished (eq $step "remove")) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "corelog.metadata" (list $ "-resize") | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $when }}-upgrade
    helm.sh/hook-weight: {{ eq $when "pre" | ternary "-1" "1" | quote }}
    helm.sh/hook-delete-policy: before-hook-creation{{ if eq $when "post" }},hook-succeeded{{ end }}
data:
  firstDrained: {{ quote $firstDrained }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "corelog.metadata" (list $ (print "-" $step)) | nindent 2 }}
  annotations:
    # A rollback to this revision lowers the count again.
    helm.sh/hook: {{ $when }}-upgrade{{ if $shrinks }},{{ $when }}-rollback{{ end }}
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
          command: [bash, /etc/corelog/chart/resize.sh, {{ $step }}, {{ quote $.Values.brokers.count }}, {{ quote $firstDrained }}]
          env:
            {{- include "corelog.variables" $ | nindent 12 }}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {cpu: "1", memory: 1Gi}
          volumeMounts:
            {{- include "corelog.mounts" $ | nindent 12 }}
{{- end }}
{{- end }}
{{- if and .Values.admissionPolicies (gt (int .Values.brokers.count) 1) }}
{{- $anyNamespace := include "corelog.anyNamespace" . }}
{{- $global := printf "%s.%s.scale-down" $name ($anyNamespace | default .Release.Namespace) }}
---
# helm template, kubectl scale and most rollbacks run no drain. Scaling to 0 only stops the cluster.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $global }}
spec:
  {{- if $anyNamespace }}
  {{- /* A request to scale has no annotations. Without the parameter, the policy would hold for any StatefulSet of this name. */}}
  failurePolicy: Ignore
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConditions:
    - name: made-from-this-file
      expression: "params.metadata.?annotations[?'corelog/guard'].orValue('') == '{{ $anyNamespace }}'"
  {{- end }}
  matchConstraints:
    {{- if not $anyNamespace }}
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    {{- end }}
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [statefulsets, statefulsets/scale], resourceNames: [{{ $name }}]}
  variables:
    - {name: replicas, expression: "object.spec.?replicas.orValue(0)"}
    - {name: brokers, expression: "int(object.metadata.?annotations[?'corelog/brokers'].orValue('0'))"}
    - name: shrinks
      expression: >-
        (variables.replicas > 0 && variables.replicas < oldObject.spec.?replicas.orValue(0)) ||
        variables.brokers < int(oldObject.metadata.?annotations[?'corelog/brokers'].orValue('0'))
    {{- /* This annotation allows a lower count only in the request that sets it, which follows the drain at once. */}}
    - {name: drained, expression: "object.metadata.?annotations[?'corelog/drained'].orValue('')"}
    - name: isDrained
      expression: >-
        variables.drained.startsWith(string(variables.replicas) + ' ') &&
        variables.drained != oldObject.metadata.?annotations[?'corelog/drained'].orValue('')
  validations:
    - expression: "!variables.shrinks || variables.isDrained"
      message: Brokers must be drained before they are removed. Use helm upgrade, or see docs/deploy/KUBERNETES.md#add-or-remove-brokers
    {{- /* The count here may be that of a refused change, and so lower than the cluster's. */}}
    - expression: >-
        request.?subResource.orValue('') != 'scale' || variables.replicas in [0, int(oldObject.spec.?replicas.orValue(0))] ||
        (oldObject.spec.?replicas.orValue(0) == 0 && variables.replicas >= {{ .Values.brokers.count }})
      message: Scale only to 0 and back. For another number of brokers, change brokers.count
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $global }}
spec:
  policyName: {{ $global }}
  {{- if $anyNamespace }}
  paramRef: {name: {{ $name }}, parameterNotFoundAction: Allow}
  {{- end }}
  validationActions: [Deny]
{{- end }}
