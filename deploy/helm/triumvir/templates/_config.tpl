{{/* A map as TOML. Helm's toToml would write every number as a float. */}}
{{- define "triumvir.toml" -}}
{{- range $key, $value := . -}}
{{ toJson $key }} = {{ include "triumvir.tomlValue" $value }}
{{ end -}}
{{- end }}

{{- define "triumvir.tomlValue" -}}
{{- $parts := list }}
{{- if kindIs "map" . }}
{{- range $key, $value := . }}
{{- $parts = append $parts (printf "%s = %s" (toJson $key) (include "triumvir.tomlValue" $value)) }}
{{- end }}
{{- printf "{ %s }" (join ", " $parts) }}
{{- else if kindIs "slice" . }}
{{- range . }}
{{- $parts = append $parts (include "triumvir.tomlValue" .) }}
{{- end }}
{{- printf "[%s]" (join ", " $parts) }}
{{- else }}
{{- toJson . }}
{{- end }}
{{- end }}

{{/* (list $ PLACE): the configuration file of a replica. */}}
{{- define "triumvir.replicaConfig" -}}
{{- $ := first . }}
{{- $founders := list }}
{{- range $index, $place := list "a" "b" "c" }}
{{- $founders = append $founders (printf "%d=%s:7401" (add1 $index) (include "triumvir.host" (list $ $place))) }}
{{- end }}
{{- /* With `auto`, a replica finds its id by its address, so the founders stay the same for good. */}}
{{- $config := dict
  "cluster" (include "triumvir.cluster" $)
  "replica" "auto"
  "initial_cluster" (join "," $founders)
  "advertise" (printf "%s:7401" (include "triumvir.host" .))
  "listen" "0.0.0.0:7401"
  "http_listen" "0.0.0.0:7501"
  "metrics_listen" "0.0.0.0:7701"
  "log_format" "json" }}
{{- range $name, $one := $.Values.databases }}
{{- $table := merge (dict "url_file" (printf "/etc/triumvir/databases/%s" $name) "port" $one.port) ($one.settings | default dict) }}
{{- $_ := merge $config (dict "database" (dict $name $table)) }}
{{- with $one.outbox }}
{{- $_ := merge $config (dict "outbox" (dict $name .)) }}
{{- end }}
{{- end }}
{{- range $name, $one := $.Values.issuers }}
{{- $_ := merge $config (dict "issuer" (dict $name (include "triumvir.issuer" (list $name $one) | fromJson))) }}
{{- end }}
{{- with $.Values.console }}
{{- if .enabled }}
{{- $table := dict "url" .url "issuer" .issuer "client_id" .clientId "session_key_file" "/etc/triumvir/console/session-key" }}
{{- if .clientSecret }}
{{- $_ := set $table "client_secret_file" "/etc/triumvir/console/client-secret" }}
{{- end }}
{{- $_ := set $config "console" (merge $table .settings) }}
{{- end }}
{{- end }}
{{- include "triumvir.toml" (mergeOverwrite $config (deepCopy $.Values.settings)) }}
{{- end }}

{{/* (list NAME VALUES): the table of an issuer, in JSON. */}}
{{- define "triumvir.issuer" -}}
{{- $one := last . }}
{{- $table := dict "url" $one.url "audience" $one.audience "rule" $one.rules }}
{{- if $one.serviceAccounts }}
{{- $_ := set $table "keys_url" "https://kubernetes.default.svc/openid/v1/jwks" }}
{{- $_ := set $table "ca_file" "/etc/triumvir/kubernetes/ca.crt" }}
{{- $_ := set $table "token_file" "/etc/triumvir/kubernetes/token" }}
{{- end }}
{{- with $one.keysUrl }}{{ $_ := set $table "keys_url" . }}{{ end }}
{{- with $one.nameClaim }}{{ $_ := set $table "name_claim" . }}{{ end }}
{{- with $one.subjectClaim }}{{ $_ := set $table "subject_claim" . }}{{ end }}
{{- if $one.caSecret }}{{ $_ := set $table "ca_file" (printf "/etc/triumvir/issuers/%s/ca.crt" (first .)) }}{{ end }}
{{- if $one.keysSecret }}{{ $_ := set $table "keys_file" (printf "/etc/triumvir/issuers/%s/keys.json" (first .)) }}{{ end }}
{{- toJson $table }}
{{- end }}

{{/* The sources of the files that the replicas' configuration names. */}}
{{- define "triumvir.replicaSources" -}}
{{ include "triumvir.configSource" . }}
{{- range $name, $one := .Values.databases }}
{{ include "triumvir.participantSources" (list $ $name $one) }}
{{ include "triumvir.keySource" (list $one.urlSecret (printf "databases/%s" $name)) }}
{{- end }}
{{- $serviceAccounts := false }}
{{- range $name, $one := .Values.issuers }}
{{- $serviceAccounts = or $serviceAccounts $one.serviceAccounts }}
{{- with $one.caSecret }}
{{ include "triumvir.keySource" (list . (printf "issuers/%s/ca.crt" $name)) }}
{{- end }}
{{- with $one.keysSecret }}
{{ include "triumvir.keySource" (list . (printf "issuers/%s/keys.json" $name)) }}
{{- end }}
{{- end }}
{{- if $serviceAccounts }}
- serviceAccountToken: { path: kubernetes/token }
- configMap:
    name: kube-root-ca.crt
    items: [{ key: ca.crt, path: kubernetes/ca.crt }]
{{- end }}
{{- if .Values.console.enabled }}
{{ include "triumvir.keySource" (list .Values.console.sessionKeySecret "console/session-key") }}
{{- with .Values.console.clientSecret }}
{{ include "triumvir.keySource" (list . "console/client-secret") }}
{{- end }}
{{- end }}
{{- end }}

{{/* (list $ NAME VALUES): the configuration file of a participant. */}}
{{- define "triumvir.participantConfig" -}}
{{- $ := first . }}
{{- $one := last . }}
{{- $config := dict
  "cluster" (include "triumvir.cluster" $)
  "name" (index . 1)
  "replicas" (include "triumvir.addresses" $ | splitList ",")
  "listen" "0.0.0.0:7611"
  "http_listen" "0.0.0.0:7711"
  "log_format" "json" }}
{{- if has $one.kind (list "postgres" "mariadb") }}
{{- $_ := merge $config (dict "url" "file:/etc/triumvir/url" "journal" "database") }}
{{- end }}
{{- if $one.journalSecret }}{{ $_ := set $config "journal" "file:/etc/triumvir/journal" }}{{ end }}
{{- with $one.outbox }}{{ $_ := set $config "outbox" . }}{{ end }}
{{- include "triumvir.toml" (mergeOverwrite $config (deepCopy ($one.settings | default dict))) }}
{{- end }}
