{{- $name := .Release.Name }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "corelog.metadata" (list . "-node") | nindent 2 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
---
# For volume.sh and probe.sh.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "corelog.metadata" (list . "-node") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-cluster], verbs: [get, create, patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "corelog.metadata" (list . "-node") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-node}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-node}
{{- if .Values.racks.enabled }}
{{- $global := printf "%s.%s.racks" $name .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $global }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $global }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $global }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-node, namespace: {{ quote .Release.Namespace }}}
{{- end }}
