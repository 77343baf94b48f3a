# An example for production. docs/deploy/KUBERNETES.md says how to make its two secrets.
image:
  repository: registry.example.com/corelog

brokers:
  count: 3
  resources:
    requests: {cpu: "2", memory: 4Gi}
    limits: {cpu: "2", memory: 4Gi}
  storage:
    size: 100Gi

controllers:
  count: 3
  # With true, three further pods run the controllers. Choose before the installation.
  separate: false

pods:
  onePerMachine: true

racks:
  enabled: true

tls:
  secretName: corelog-tls

auth:
  secretName: corelog-users
  superUsers: [admin]

external:
  enabled: true
  host: kafka-{id}.example.com
  annotations:
    external-dns.alpha.kubernetes.io/hostname: kafka-{id}.example.com

console:
  enabled: true

metrics:
  podMonitor: true
  alerts: true

networkPolicy:
  clients:
    - podSelector: {}
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}

registry:
  enabled: false

mqtt:
  enabled: false

tieredStorage:
  enabled: false
  url: s3://bucket/prefix
