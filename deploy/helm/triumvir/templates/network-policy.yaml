{{- if .Values.networkPolicy.enabled }}
{{- $policy := .Values.networkPolicy }}
{{- $own := dict "podSelector" (dict "matchLabels" (include "triumvir.selector" . | fromYaml)) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "triumvir.metadata" (list . (printf "%s-replicas" (include "triumvir.name" .))) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "triumvir.component" (list . "replica") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from: {{ prepend $policy.clients $own | toJson }}
      ports:
        - port: 7401
        - port: 7501
    {{- with $policy.ingress }}
    - from: {{ toJson . }}
      ports: [{ port: 7501 }]
    {{- end }}
    {{- with $policy.monitoring }}
    - from: {{ toJson . }}
      ports: [{ port: 7701 }]
    {{- end }}
{{- if include "triumvir.apart" . | fromJson }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "triumvir.metadata" (list . (printf "%s-participants" (include "triumvir.name" .))) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "triumvir.component" (list . "participant") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from: {{ prepend $policy.clients $own | toJson }}
      ports: [{ port: 7611 }]
    {{- with $policy.monitoring }}
    - from: {{ toJson . }}
      ports: [{ port: 7711 }]
    {{- end }}
{{- end }}
{{- end }}
