# docs/run/helm.md explains these values. NAME stands for RELEASE-triumvir, or for triumvir if that is the release's name.
# A parent chart may also set `enabled`, for the `condition` of its dependency. This chart ignores it.

# The cluster's name, in its certificates and in the label triumvir_cluster. It can never change. Default: RELEASE.NAMESPACE
cluster: ""

image:
  # Required: where you have pushed the image.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# A letter is a replica's place: it has the address NAME-LETTER for good. A replica that replaces another one gets its
# place, and a new id. Add d and e for five replicas. To pin them to zones, give each a `zone`.
replicas:
  a: { id: 1 }
  b: { id: 2 }
  c: { id: 3 }
# Runs only the replica in place a. It can grow to three later.
singleReplica: false

# The volume of each replica. To enlarge one later, edit its claim, and leave this value.
storage:
  size: 10Gi
  className: ""

# Of each replica. With eleven million outcomes and under full load, a replica peaks at 330 MB.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 2Gi }

# More keys for the replicas' configuration file, such as `retention: 2h` or `raft: {append_timeout: 10s}`.
settings: {}
# Secrets that the replicas mount whole, each at /secrets/ITS-NAME, such as a database's CA. Name the secret with your
# URLs here, too: then a participant whose URL is in it is added without a restart.
secrets: []
# More variables for the replicas, as in a container.
env: []

# The databases. The replicas host their adapters, and the relays of their outboxes.
databases: {}
#  orders:
#    urlSecret: { name: urls, key: orders }
#    outbox: [events, saga.order]    # optional: the destinations of its outbox
#    settings: { allow_sql: true }   # optional: more keys of [database.orders]

# The brokers, webhooks and services, which the replicas host as well. docs/run/helm.md also has the values for a
# participant in pods of its own.
participants: {}
#  events:
#    kind: nats                      # kafka, activemq, nats, rabbitmq, redis, webhook or service
#    url: nats://nats:4222           # or urlSecret
#    journal: orders                 # one of `databases`, or file:/secrets/NAME/KEY with the URL of another database
#    settings: { call_timeout: 5s }  # optional: more keys of [participant.events]

tls:
  # {name, key} of a ConfigMap with all CAs that the pods trust. Default: the ca.crt of each certificate's secret.
  caConfigMap: {}
  # Without cert-manager, you create a secret NAME-ROLE-OWNER for each certificate.
  certManager:
    enabled: false
    # An issuer that fills in ca.crt, such as {kind: Issuer, name: own-ca}. Default: a new CA for this release alone.
    issuerRef: {}
    duration: 2160h
    # More names by which callers reach the replicas' HTTPS port.
    hosts: []
    # Certificates for applications, with their limits: {web: [orders, stock]}. An empty list sets no limit.
    clients: {}
    # Certificates for people: [alice]
    operators: []
    viewers: []

# The issuers whose tokens the replicas accept.
issuers: {}
#  company:
#    url: https://login.example.com/realms/company
#    audience: triumvir              # or clientIds: [web], for tokens without an audience
#    caSecret: { name: company-ca, key: ca.crt }   # optional; so are keysUrl, keysSecret, nameClaim and subjectClaim
#    rules:
#      - { claims: { groups: dba }, role: operator }
#  pods:
#    serviceAccounts: true           # the tokens of this Kubernetes cluster's service accounts
#    url: https://kubernetes.default.svc.cluster.local
#    audience: triumvir
#    rules:
#      - { claims: { sub: "system:serviceaccount:shop:web" }, role: client, limits: [orders] }

console:
  enabled: false
  # The origin that browsers use, such as https://triumvir.example.com
  url: ""
  # One of `issuers`.
  issuer: ""
  clientId: triumvir-console
  # {name, key} of the client's secret. A public client has none.
  clientSecret: {}
  # Required: {name, key} of at least 32 random bytes.
  sessionKeySecret: {}
  # More keys of [console], such as `session_time: 8h`.
  settings: {}
  ingress:
    enabled: false
    className: ""
    annotations: {}
    # The secret with the certificate that browsers see. Default: that of the ingress controller.
    tlsSecret: ""
    # For ingress-nginx: a secret with nothing but the cluster's ca.crt, with which it verifies the replicas.
    caSecret: ""

# The service NAME, which leads to the HTTPS port of any replica that is ready. It also takes externalTrafficPolicy,
# loadBalancerClass and loadBalancerSourceRanges. Admit callers from outside in networkPolicy.clients.
service:
  type: ClusterIP
  annotations: {}

# The replicas' service account.
serviceAccount:
  create: true
  # Default: NAME.
  name: ""
  annotations: {}

# More containers in each replica's pod, such as a database's proxy. They start before the replica and stop after it.
# Their root file system is read-only, unless their securityContext says otherwise.
sidecars: []
# More volumes of that pod, and more mounts of the replica's container.
volumes: []
volumeMounts: []

# Who may connect, besides the release's own pods. Each list is the `from` of a rule, and an empty one admits nobody.
networkPolicy:
  enabled: true
  # Applications and commands. Default: the pods of this namespace.
  clients:
    - podSelector: {}
  # Prometheus.
  monitoring: []
  # The ingress controller.
  ingress: []

backup:
  enabled: true
  schedule: "7 * * * *"
  # A claim of your own. Default: the chart makes NAME-backup, which outlives the release.
  existingClaim: ""
  # A backup needs up to 75 MB for each million commits in an hour. Leave room for four.
  storage:
    size: 1Gi
    className: ""
  resources:
    requests: { cpu: 100m, memory: 256Mi }

# While `from` is set, no replica runs, and a job makes the volume of the replica in place a.
restore:
  # backup, nothing, or the name of the claim of a replica that has survived.
  from: ""

monitoring:
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
    # Where you serve the page docs/run/alerts.md.
    runbookUrl: ""
  # A ConfigMap for Grafana's sidecar.
  dashboard:
    enabled: false
    labels: { grafana_dashboard: "1" }

# Whether the replicas, and the copies of a participant, are on different nodes and zones: required, preferred or none.
spread:
  nodes: required
  zones: preferred
# More rules for the same pods, in addition to those of `spread` and `zone`.
affinity: {}
disruptionBudget:
  enabled: true

# Overrides of the replicas' probes, such as `startup: {failureThreshold: 360}`.
probes:
  # A replica verifies all its data before it answers.
  startup: { periodSeconds: 5, timeoutSeconds: 3, failureThreshold: 120 }
  liveness: { periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 3 }
  readiness: { periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 3 }

# The job that restarts the replicas one at a time.
rollout:
  # Any image with sh, sleep and kubectl.
  image: alpine/kubectl:1.34.1
  # How long it waits for one replica.
  timeoutSeconds: 240
  resources:
    requests: { cpu: 50m, memory: 64Mi }

# These apply to all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# On OpenShift, set the three ids to null.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
