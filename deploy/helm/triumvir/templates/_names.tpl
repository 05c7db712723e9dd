{{/* The prefix of every object's name. */}}
{{- define "triumvir.name" -}}
{{ eq .Release.Name "triumvir" | ternary "triumvir" (printf "%s-triumvir" .Release.Name) }}
{{- end }}

{{- define "triumvir.cluster" -}}
{{ .Values.cluster | default (printf "%s.%s" .Release.Name .Release.Namespace) }}
{{- end }}

{{/* (list $ ROLE OWNER): the name of a certificate's secret, and of the workload that has it. */}}
{{- define "triumvir.nameOf" -}}
{{ include "triumvir.name" (first .) }}-{{ regexReplaceAll "[._]" (rest . | join "-" | lower) "-" }}
{{- end }}

{{/* (list $ PLACE) */}}
{{- define "triumvir.host" -}}
{{ include "triumvir.name" (first .) }}-{{ last . }}.{{ (first .).Release.Namespace }}.svc
{{- end }}

{{/* The replicas that run, by their places, in JSON. */}}
{{- define "triumvir.replicas" -}}
{{ empty .Values.singleReplica | ternary .Values.replicas (pick .Values.replicas "a") | toJson }}
{{- end }}

{{/* The addresses of the first three places. A pod names no others, so that further replicas restart nothing. */}}
{{- define "triumvir.addresses" -}}
{{- $all := list }}
{{- range $place, $_ := pick (include "triumvir.replicas" $ | fromJson) "a" "b" "c" }}
{{- $all = append $all (printf "%s:7401" (include "triumvir.host" (list $ $place))) }}
{{- end }}
{{- join "," $all }}
{{- end }}

{{- define "triumvir.serviceAccount" -}}
{{ (.Values.serviceAccount).name | default (include "triumvir.name" .) }}
{{- end }}

{{/* The participants that have pods of their own, in JSON. */}}
{{- define "triumvir.apart" -}}
{{- $apart := dict }}
{{- range $name, $one := .Values.participants }}
{{- if or $one.journalSecret (not $one.journal) }}{{ $_ := set $apart $name $one }}{{ end }}
{{- end }}
{{- toJson $apart }}
{{- end }}

{{/* The secrets that the ingress controller presents to the replicas if they have a key, in JSON. */}}
{{- define "triumvir.ingressSecrets" -}}
{{- $ingress := .Values.console.ingress }}
{{- $annotated := get $ingress.annotations "nginx.ingress.kubernetes.io/proxy-ssl-secret" | splitList "/" | last }}
{{- $ingress.enabled | ternary (list $ingress.caSecret $annotated | compact) list | toJson }}
{{- end }}

{{/* The replicas' pods that exist, in JSON. Without access to the cluster, there are none. */}}
{{- define "triumvir.runningPods" -}}
{{- $pods := list }}
{{- range include "triumvir.replicas" $ | fromJson }}
{{- $pods = append $pods (lookup "v1" "Pod" $.Release.Namespace (include "triumvir.nameOf" (list $ "replica" (int .id) 0))) }}
{{- end }}
{{- compact $pods | toJson }}
{{- end }}

{{- define "triumvir.selector" -}}
app.kubernetes.io/name: triumvir
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* (list $ COMPONENT) */}}
{{- define "triumvir.component" -}}
{{ include "triumvir.selector" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* (list $ NAME): the content of an object's metadata. It ends within the labels, so that more can follow. */}}
{{- define "triumvir.metadata" -}}
{{- $ := first . -}}
name: {{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "triumvir.selector" $ | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{/* (list $ PLACE): the names by which callers reach a replica, in JSON. */}}
{{- define "triumvir.hosts" -}}
{{- $ := first . }}
{{- $name := include "triumvir.name" $ }}
{{- $namespace := $.Release.Namespace }}
{{- $hosts := list }}
{{- range list (printf "%s-%s" $name (last .)) $name }}
{{- $hosts = concat $hosts (list . (printf "%s.%s" . $namespace) (printf "%s.%s.svc" . $namespace) (printf "%s.%s.svc.cluster.local" . $namespace)) }}
{{- end }}
{{- $hosts = append $hosts "localhost" }}
{{- if $.Values.console.enabled }}
{{- $hosts = append $hosts (urlParse $.Values.console.url).hostname }}
{{- end }}
{{- concat $hosts $.Values.tls.certManager.hosts | uniq | toJson }}
{{- end }}

{{/* The certificates that the release's pods need, in JSON. */}}
{{- define "triumvir.certificates" -}}
{{- $all := list }}
{{- range $place, $replica := include "triumvir.replicas" $ | fromJson }}
{{- $hosts := include "triumvir.hosts" (list $ $place) | fromJsonArray }}
{{- $all = append $all (dict "role" "replica" "owner" (int $replica.id | toString) "hosts" $hosts) }}
{{- end }}
{{- range $name, $one := include "triumvir.apart" . | fromJson }}
{{- $all = append $all (dict "role" "participant" "owner" $name) }}
{{- with $one.outbox }}
{{- $all = append $all (dict "role" "client" "owner" (printf "%s-outbox" $name) "limits" (prepend . $name)) }}
{{- end }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $all = append $all (dict "role" "operator" "owner" "backup") }}
{{- end }}
{{- with .Values.tls.certManager }}
{{- range $name, $limits := .clients }}
{{- $all = append $all (dict "role" "client" "owner" $name "limits" $limits) }}
{{- end }}
{{- range .operators }}
{{- $all = append $all (dict "role" "operator" "owner" .) }}
{{- end }}
{{- range .viewers }}
{{- $all = append $all (dict "role" "viewer" "owner" .) }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{- define "triumvir.backupClaim" -}}
{{ .Values.backup.existingClaim | default (printf "%s-backup" (include "triumvir.name" .)) }}
{{- end }}
