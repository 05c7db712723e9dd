# Values that use every part of the chart.
image: { repository: triumvir }
replicas:
  a: { zone: north }
  b: { zone: south }
  c: { zone: west }
settings:
  outcomes_max: 2000000
  raft: { append_timeout: 10s }
secrets: [databases]
env: [{ name: TRIUMVIR_WORKER_THREADS, value: "2" }]
databases:
  orders:
    urlSecret: { name: databases, key: orders }
    outbox: [events]
    settings: { allow_sql: true, connections: 4 }
participants:
  events:
    kind: nats
    urlSecret: { name: databases, key: nats }
    journalSecret: { name: databases, key: orders }
  stock:
    kind: postgres
    urlSecret: { name: databases, key: stock }
    copies: 1
    outbox: [events]
    settings: { allow_sql: true }
  My_cache: { kind: kv }
tls:
  certManager:
    enabled: true
    clients: { web: [orders, events] }
    operators: [alice]
issuers:
  pods:
    serviceAccounts: true
    url: https://kubernetes.default.svc.cluster.local
    audience: triumvir
    rules:
      - { claims: { sub: "system:serviceaccount:shop:web" }, role: client, limits: [orders, events] }
      - { claims: { sub: "system:serviceaccount:shop:admin" }, role: operator }
  company:
    subjectClaim: oid
    url: https://login.test/realms/company
    audience: triumvir
    caSecret: { name: login, key: ca.crt }
    nameClaim: email
    rules:
      - { claims: { realm_access.roles: 'Ops & "Co" $(HOME)' }, role: viewer }
console:
  enabled: true
  url: https://console.test
  issuer: company
  clientSecret: { name: login, key: client }
  sessionKeySecret: { name: login, key: session }
  settings: { session_time: 2h }
  ingress: { enabled: true, className: nginx, tlsSecret: console, caSecret: login }
networkPolicy:
  clients: [{ podSelector: { matchLabels: { app: caller } } }]
  monitoring: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
  ingress: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: ingress } } }]
monitoring:
  serviceMonitor: { enabled: true, labels: { release: prometheus } }
  prometheusRule: { enabled: true, runbookUrl: "https://manual.test/run/alerts.html" }
  dashboard: { enabled: true }
# The processes of a test start sooner than those of a large cluster.
probes:
  startup: { periodSeconds: 1 }
