{{- range (include "corelog.sets" . | fromYaml).sets }}
{{- if and $.Values.scaleDown.guard (gt (int .count) 1) }}
{{- $name := print $.Release.Name .suffix }}
{{- $global := printf "%s.%s.guard" $name $.Release.Namespace }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $global }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote $.Release.Namespace }}}
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [statefulsets, statefulsets/scale], resourceNames: [{{ $name }}]}
  variables:
    - {name: replicas, expression: "object.spec.?replicas.orValue(0)"}
    - {name: brokers, expression: "int(object.metadata.?annotations[?'corelog/brokers'].orValue('0'))"}
    - {name: ready, expression: "int(oldObject.status.?readyReplicas.orValue(0))"}
    - name: isAtFirstPod
      expression: >-
        oldObject.status.?currentRevision.orValue('') != oldObject.status.?updateRevision.orValue('') &&
        variables.ready + 1 == oldObject.status.replicas && variables.ready == oldObject.status.?currentReplicas.orValue(0)
    - name: shrinks
      expression: >-
        (variables.replicas > 0 && variables.replicas < oldObject.spec.?replicas.orValue(0)) ||
        variables.brokers < int(oldObject.metadata.?annotations[?'corelog/brokers'].orValue('0'))
  validations:
    {{- if eq .role "broker" }}
    {{- /* helm template, kubectl scale and most rollbacks run no drain. Scaling to 0 only stops the cluster. */}}
    - expression: "!variables.shrinks || object.metadata.?annotations[?'corelog/drained-to'].orValue('') == string(variables.replicas)"
      message: Brokers must be drained before they are removed. Use helm upgrade, or see docs/start/KUBERNETES.md#add-or-remove-brokers
    {{- /* The count here may be that of a refused change, and so lower than the cluster's. */}}
    - expression: >-
        request.?subResource.orValue('') != 'scale' || variables.replicas in [0, int(oldObject.spec.?replicas.orValue(0))] ||
        (oldObject.spec.?replicas.orValue(0) == 0 && variables.replicas >= {{ .count }})
      message: Scale only to 0 and back. For another number of brokers, change brokers.count
    {{- end }}
    {{- /* A StatefulSet replaces its pods from the last to the first, whatever the state of those before.
    A new roll begins at the last pod again, so it may correct one that has got no further. */}}
    - expression: >-
        request.?subResource.orValue('') == 'scale' || object.spec.template == oldObject.spec.template ||
        object.metadata.?annotations[?'corelog/upgrade-while-unready'].orValue('') !=
          oldObject.metadata.?annotations[?'corelog/upgrade-while-unready'].orValue('') &&
          'corelog/upgrade-while-unready' in object.metadata.?annotations.orValue({}) ||
        variables.ready == 0 || variables.ready == oldObject.status.replicas || variables.isAtFirstPod
      message: A pod is not ready, and a roll would stop a second one. Wait for it or repair it, or add --set upgradeWhileUnready=true
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $global }}
spec:
  policyName: {{ $global }}
  validationActions: [Deny]
{{- end }}
{{- end }}
