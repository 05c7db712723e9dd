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

{{/* The configuration file of all replicas. */}}
{{- define "triumvir.replicaConfig" -}}
{{- $founders := list }}
{{- range $index, $address := include "triumvir.addresses" . | splitList "," }}
{{- $founders = append $founders (printf "%d=%s" (add1 $index) $address) }}
{{- end }}
{{- $config := mergeOverwrite (include "triumvir.startSettings" . | fromJson) (include "triumvir.reloadedSettings" . | fromJson) }}
{{- /* Only a replica with an empty volume needs the founders, so growing from one replica restarts nothing. */}}
{{- include "triumvir.toml" (set $config "initial_cluster" (join "," $founders)) }}
{{- end }}

{{/*
The name of the ConfigMap with that file. It changes with all that the file needs from a new pod. So such a file reaches
one replica at a time, and every other change is reloaded by the replicas that run.
*/}}
{{- define "triumvir.configName" -}}
{{- $needs := list (include "triumvir.startSettings" .) (include "triumvir.container" .) (include "triumvir.replicaSources" .) }}
{{- range list "secrets" "env" "sidecars" "volumes" "volumeMounts" }}
{{- $needs = append $needs (get $.Values . | default list) }}
{{- end }}
{{- include "triumvir.name" . }}-config-{{ toJson $needs | sha256sum | trunc 10 }}
{{- end }}

{{/* (list $ NAME VALUES): the file with the URL of a hosted participant. */}}
{{- define "triumvir.urlFile" -}}
{{- $secret := (last .).urlSecret }}
{{- if has $secret.name (first .).Values.secrets }}
{{- printf "/secrets/%s/%s" $secret.name $secret.key }}
{{- else }}
{{- printf "/etc/triumvir/databases/%s" (index . 1) }}
{{- end }}
{{- end }}

{{/* (list $ NAME VALUES): the tables of a database and its outbox, in JSON. */}}
{{- define "triumvir.database" -}}
{{- $name := index . 1 }}
{{- $one := last . }}
{{- $table := merge (dict "url_file" (include "triumvir.urlFile" .)) ($one.settings | default dict) }}
{{- $tables := dict "database" (dict $name $table) }}
{{- with $one.outbox }}{{ $_ := set $tables "outbox" (dict $name .) }}{{ end }}
{{- toJson $tables }}
{{- end }}

{{/* The tables of the hosted participants, in JSON. */}}
{{- define "triumvir.reloadedSettings" -}}
{{- $config := dict }}
{{- range $name, $one := .Values.databases }}
{{- $_ := merge $config (include "triumvir.database" (list $ $name $one) | fromJson) }}
{{- end }}
{{- range $name, $one := .Values.participants }}
{{- if $one.journal }}
{{- $table := merge (pick $one "kind" "journal") ($one.settings | default dict) }}
{{- with $one.url }}{{ $_ := set $table "url" . }}{{ end }}
{{- if $one.urlSecret }}{{ $_ := set $table "url_file" (include "triumvir.urlFile" (list $ $name $one)) }}{{ end }}
{{- $_ := merge $config (dict "participant" (dict $name $table)) }}
{{- end }}
{{- end }}
{{- toJson $config }}
{{- end }}

{{/* The settings whose change restarts the replicas, in JSON. */}}
{{- define "triumvir.startSettings" -}}
{{- /* With `auto`, a replica finds its id by its address, so a replacement does not change the file. */}}
{{- $config := dict
  "cluster" (include "triumvir.cluster" $)
  "replica" "auto"
  "listen" "0.0.0.0:7401"
  "http_listen" "0.0.0.0:7501"
  "metrics_listen" "0.0.0.0:7701"
  "log_format" "json" }}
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
{{- mergeOverwrite $config (deepCopy $.Values.settings) | toJson }}
{{- end }}

{{/* (list NAME VALUES): the table of an issuer, in JSON. */}}
{{- define "triumvir.issuer" -}}
{{- $one := last . }}
{{- $table := dict "url" $one.url "rule" $one.rules }}
{{- with $one.audience }}{{ $_ := set $table "audience" . }}{{ end }}
{{- with $one.clientIds }}{{ $_ := set $table "client_ids" . }}{{ end }}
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
{{- range $name, $one := merge (deepCopy .Values.databases) .Values.participants }}
{{- $isHosted := or $one.journal (hasKey $.Values.databases $name) }}
{{- if and $isHosted $one.urlSecret (not (has $one.urlSecret.name $.Values.secrets)) }}
{{ include "triumvir.keySource" (list $one.urlSecret (printf "databases/%s" $name)) }}
{{- end }}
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
