# See docs/operate/kubernetes.md. The names of all objects begin with the release's name.

image: teralog # built from deploy/Dockerfile
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# At least 3. Decommission a broker before you lower it.
replicas: 3

# Logins, ACLs and TLS on every client port. Brokers always use TLS among themselves.
secure: true
tlsSecret: "" # from peer-certificates; empty: RELEASE-tls
adminSecret: "" # with the key "password"; empty: RELEASE-admin

# Encrypts tiered data, backups and the secrets of mirrors.
storeKeySecret: "" # with the key "store.keys"; empty: no encryption

# The console's secret at the identity provider, for settings.oidc-client-id.
oidcSecret: "" # with the key "client-secret"; empty: it is a public client

# Serve Kafka's protocol on port 9092.
kafka: true

# Further Kafka listeners, each with a name and a port.
kafkaListeners: []
#  - name: outside
#    port: 9093
#    basePort: 31900 # broker N is at external.host, on basePort + N; without it, at its name inside Kubernetes
#    tls: true # by default as secure
#    options: sasl=scram-sha-512 # further ones from docs/kafka/listeners.md

# The addresses given to clients outside Kubernetes. The defaults suit kubectl port-forward.
external:
  type: "" # LoadBalancer or NodePort creates a Service for each broker
  host: localhost # {n} stands for the broker's number
  basePort: 31400 # broker N is at basePort + N
  kafkaBasePort: 0 # the same for all clients of port 9092, also those inside; see kafkaListeners instead
  annotations: {} # of the Services; {n} as above
  sourceRanges: [] # networks that a load balancer admits; empty: all

# The racks of brokers 1, 2 and so on. Empty: each pod's zone, which needs Kubernetes 1.35.
racks: []
zoneSpread: ScheduleAnyway # DoNotSchedule insists on an even spread over zones
onePerNode: true

# Kubernetes refuses to change these after the installation.
storage:
  size: 100Gi
  class: "" # empty: the default class

# No memory limit: it would also bound the page cache.
resources:
  requests: {cpu: "2", memory: 4Gi}

# Broker settings from docs/reference/configuration.md, such as heal-after: 30m.
settings: {}

# Has the Prometheus Operator scrape every broker.
serviceMonitor:
  enabled: false
  loginSecret: "" # with the keys "username" and "password"; required if secure is true
  labels: {} # those by which your Prometheus selects ServiceMonitors
  interval: "" # such as 30s; empty: that of Prometheus
  job: teralog # the alert TeralogDown expects this name

# These go into the pods as they are.
envFrom: [] # such as a secret with S3 credentials
serviceAccountName: ""
podAnnotations: {}
nodeSelector: {}
tolerations: []
podLabels: {}
priorityClassName: ""
extraVolumes: [] # such as a shared directory for backups
extraVolumeMounts: []
