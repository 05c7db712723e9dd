{{- /* Refuses the values that the schema cannot judge, or not with a clear message. It renders nothing. */}}
{{- $values := .Values }}
{{- if not $values.image.repository }}
{{- fail "image.repository is required: push the image to your registry, and name it here" }}
{{- end }}
{{- if or (gt (len .Release.Name) 28) (not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name)) }}
{{- fail "the release's name must begin with a letter, and have at most 28 letters, digits and hyphens, because the names of services and pods begin with it" }}
{{- end }}

{{- /* files/guard.sh repeats the checks against the installed release for Argo CD, where `lookup` finds nothing. */}}
{{- with (lookup "v1" "ConfigMap" .Release.Namespace (include "triumvir.nameOf" (list . "identity"))).data }}
{{- if ne .cluster (include "triumvir.cluster" $) }}
{{- fail "cluster can never change: the replicas would refuse their volumes" }}
{{- end }}
{{- end }}
{{- if and $values.singleReplica (not $values.restore.from) (lookup "v1" "Service" .Release.Namespace (include "triumvir.nameOf" (list . "b"))) }}
{{- fail "singleReplica is set, but more replicas are installed: the cluster would lose its majority" }}
{{- end }}

{{- $places := dict }}
{{- $founders := dict "1" "a" "2" "b" "3" "c" }}
{{- range $place, $replica := include "triumvir.replicas" $ | fromJson }}
{{- $id := int $replica.id | toString }}
{{- with get $places $id }}
{{- fail (printf "replicas.%s and replicas.%s have the same id %s: each needs one that was never used" . $place $id) }}
{{- end }}
{{- $_ := set $places $id $place }}
{{- with lookup "v1" "Service" $.Release.Namespace (printf "%s-%s" (include "triumvir.name" $) $place) }}
{{- $running := get .spec.selector "triumvir/replica" }}
{{- if and (ne $running $id) (hasKey $founders $id) }}
{{- fail (printf "replicas.%s.id is %s, but replica %s has taken that place, and a removed replica cannot run again. Have you left out a file with values?" $place $id $running) }}
{{- end }}
{{- end }}
{{- if ne (get $founders $id | default $place) $place }}
{{- fail (printf "replicas.%s.id: the id %s belongs to the place %s. A new replica needs an id from 4 on that was never used" $place $id (get $founders $id)) }}
{{- end }}
{{- if ne (empty $replica.zone) (empty $values.replicas.a.zone) }}
{{- fail (printf "replicas.a and replicas.%s: give a zone to all replicas or to none, because one without could take the node that another one needs" $place) }}
{{- end }}
{{- if and $values.restore.from (hasKey $founders $id) }}
{{- fail (printf "replicas.%s.id: after a restore, every replica needs an id that was never used" $place) }}
{{- end }}
{{- end }}

{{- range $name, $one := $values.databases }}
{{- if hasKey $one "port" }}
{{- fail (printf "databases.%s.port: a database shares the replicas' port and certificate. Remove this value. If the installed release has it, first upgrade that release without it, with its present chart and image" $name) }}
{{- end }}
{{- if hasKey $values.participants $name }}
{{- fail (printf "%s is in both databases and participants: keep one" $name) }}
{{- end }}
{{- range list "url" "url_file" }}
{{- if hasKey ($one.settings | default dict) . }}
{{- fail (printf "databases.%s.settings.%s: the chart sets this key itself" $name .) }}
{{- end }}
{{- end }}
{{- end }}

{{- $reserved := list "cluster" "data" "advertise" "listen" "http_listen" "tls" "tls_optional" "insecure" "outbox" }}
{{- range concat $reserved (list "replica" "initial_cluster" "join" "metrics_listen" "directory" "database" "participant" "issuer" "console") }}
{{- if hasKey $values.settings . }}
{{- fail (printf "settings.%s: the chart sets this key itself" .) }}
{{- end }}
{{- end }}

{{- range $name, $one := $values.participants }}
{{- $at := printf "participants.%s" $name }}
{{- if and (ne $one.kind "kv") (not (regexMatch "^[a-z0-9-]{1,40}$" $name)) }}
{{- fail (printf "%s: the name of an adapter has at most 40 lowercase letters, digits and hyphens" $at) }}
{{- end }}
{{- $needs := list }}
{{- $refuses := list "outbox" "storage" }}
{{- if eq $one.kind "kv" }}
{{- $refuses = list "url" "urlSecret" "journal" "journalSecret" "copies" "outbox" }}
{{- if gt (include "triumvir.nameOf" (list $ "participant" $name) | len) 52 }}
{{- fail (printf "%s: the name of its StatefulSet would have more than 52 characters. Shorten its name or the release's" $at) }}
{{- end }}
{{- else if has $one.kind (list "postgres" "mariadb") }}
{{- $needs = list "urlSecret" }}
{{- $refuses = list "url" "journal" "journalSecret" "storage" }}
{{- else if eq (empty $one.url) (empty $one.urlSecret) }}
{{- fail (printf "%s needs either url or urlSecret" $at) }}
{{- else if not (or $one.journal $one.journalSecret) }}
{{- fail (printf "%s.journal is required: the name of one of databases, which keeps its journal" $at) }}
{{- else if and $one.journal (not (hasKey $values.databases $one.journal)) (not (hasPrefix "file:/" $one.journal)) }}
{{- fail (printf "%s.journal must be the name of one of databases, or file:/secrets/NAME/KEY" $at) }}
{{- else if not $one.journalSecret }}
{{- range $key, $_ := pick $one "copies" "resources" "secrets" "env" }}
{{- fail (printf "%s.%s does not apply: each replica runs one copy, with the replicas' own resources, secrets and env" $at $key) }}
{{- end }}
{{- end }}
{{- range $refuses }}
{{- if hasKey $one . }}{{ fail (printf "%s.%s does not apply to the kind %s" $at . $one.kind) }}{{ end }}
{{- end }}
{{- range $needs }}
{{- if not (hasKey $one .) }}{{ fail (printf "%s.%s is required for the kind %s: the secret with a database's URL" $at . $one.kind) }}{{ end }}
{{- end }}
{{- if regexMatch "://[^/@,]*:[^/@,]*@" ($one.url | default "") }}
{{- fail (printf "%s.url has a password, which everybody who may see the pod could read: use urlSecret" $at) }}
{{- end }}
{{- range concat $reserved (list "name" "replicas" "kind" "url" "url_file" "journal") }}
{{- if hasKey ($one.settings | default dict) . }}
{{- fail (printf "%s.settings.%s: the chart sets this key itself" $at .) }}
{{- end }}
{{- end }}
{{- if hasKey ($one.settings | default dict) "secret" }}
{{- fail (printf "%s.settings.secret could be read by everybody who may see the pod: mount it with `secrets`, and set secret_file" $at) }}
{{- end }}
{{- end }}

{{- with $values.tls.certManager }}
{{- if and (not .enabled) (or .issuerRef .clients .operators .viewers .hosts) }}
{{- fail "tls.certManager has settings, but tls.certManager.enabled is false" }}
{{- end }}
{{- end }}
{{- $secrets := dict (printf "%s-ca" (include "triumvir.name" .)) "the CA" }}
{{- range include "triumvir.certificates" . | fromJsonArray }}
{{- $secret := include "triumvir.nameOf" (list $ .role .owner) }}
{{- if hasKey $secrets $secret }}
{{- fail (printf "%s and the %s %s would share the secret %s: rename one" (get $secrets $secret) .role .owner $secret) }}
{{- end }}
{{- $_ := set $secrets $secret (printf "the %s %s" .role .owner) }}
{{- end }}
{{- $mounted := $values.secrets }}
{{- range $values.participants }}{{ $mounted = concat $mounted (.secrets | default list) }}{{ end }}
{{- range $values.volumes }}{{ $mounted = append $mounted (dig "secret" "secretName" "" .) }}{{ end }}
{{- range $mounted }}
{{- if hasKey $secrets . }}
{{- fail (printf "secrets: %s has the key of %s, which other pods must not hold" . (get $secrets .)) }}
{{- end }}
{{- end }}

{{- range $name, $one := $values.issuers }}
{{- if not (or $one.audience $one.clientIds) }}
{{- fail (printf "issuers.%s needs audience, or clientIds if its tokens have no audience" $name) }}
{{- end }}
{{- if and $one.serviceAccounts (or $one.keysUrl $one.keysSecret $one.caSecret) }}
{{- fail (printf "issuers.%s: with serviceAccounts, the keys come from the API server. Leave out keysUrl, keysSecret and caSecret" $name) }}
{{- end }}
{{- if and $one.keysUrl $one.keysSecret }}
{{- fail (printf "issuers.%s has both keysUrl and keysSecret: keep one" $name) }}
{{- end }}
{{- range $one.rules }}
{{- if and .limits (ne .role "client") }}
{{- fail (printf "issuers.%s.rules: only the role client has limits" $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- with $values.console }}
{{- if .enabled }}
{{- if not .url }}{{ fail "console.url is required: the origin that browsers use, such as https://triumvir.example.com" }}{{ end }}
{{- if not (hasKey $values.issuers .issuer) }}{{ fail (printf "console.issuer must name one of issuers, but is %q" .issuer) }}{{ end }}
{{- if (get $values.issuers .issuer).serviceAccounts }}{{ fail "console.issuer: people cannot log in with a service account" }}{{ end }}
{{- if eq .clientId ((get $values.issuers .issuer).audience | default "") }}{{ fail "console.clientId must differ from the issuer's audience, or ID tokens would pass as access tokens" }}{{ end }}
{{- with keys (omit .settings "scopes" "session_time" "userinfo" "id_token_hint" "logout_url") }}{{ fail (printf "console.settings takes only scopes, session_time, userinfo, id_token_hint and logout_url, not %s. For a secret, set console.clientSecret" (first .)) }}{{ end }}
{{- if not .sessionKeySecret }}{{ fail "console.sessionKeySecret is required: the name and key of a secret with at least 32 random bytes" }}{{ end }}
{{- else if .ingress.enabled }}
{{- fail "console.ingress.enabled needs console.enabled" }}
{{- end }}
{{- end }}
{{- range include "triumvir.ingressSecrets" . | fromJsonArray }}
{{- if or (hasKey $secrets .) (hasKey ((lookup "v1" "Secret" $.Release.Namespace .).data | default dict) "tls.key") }}
{{- fail (printf "console.ingress: the secret %s has a key. The ingress would present it, and give every visitor its role. Name a secret with nothing but ca.crt" .) }}
{{- end }}
{{- end }}

{{- with $values.networkPolicy }}
{{- if and .enabled $values.monitoring.serviceMonitor.enabled (not .monitoring) }}
{{- fail "networkPolicy.monitoring is empty, so Prometheus could not scrape: name its namespace or pods there" }}
{{- end }}
{{- if and .enabled $values.console.ingress.enabled (not .ingress) }}
{{- fail "networkPolicy.ingress is empty, so the ingress controller could not connect: name its namespace or pods there" }}
{{- end }}
{{- end }}
