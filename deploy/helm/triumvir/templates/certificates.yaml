{{- if .Values.tls.certManager.enabled }}
{{- $issuer := .Values.tls.certManager.issuerRef }}
{{- if not $issuer }}
{{- $ca := printf "%s-ca" (include "triumvir.name" .) }}
{{- $issuer = dict "kind" "Issuer" "name" $ca }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "triumvir.metadata" (list . (printf "%s-root" $ca)) | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "triumvir.metadata" (list . $ca) | nindent 2 }}
spec:
  secretName: {{ $ca }}
  isCA: true
  commonName: {{ $ca }}
  duration: 87600h
  # With the same key, a renewed CA still verifies the certificates that are in use.
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { kind: Issuer, name: {{ $ca }}-root }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "triumvir.metadata" (list . $ca) | nindent 2 }}
spec:
  ca: { secretName: {{ $ca }} }
{{- end }}
{{- range include "triumvir.certificates" . | fromJsonArray }}
{{- $name := include "triumvir.nameOf" (list $ .role .owner) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "triumvir.metadata" (list $ $name) | nindent 2 }}
spec:
  secretName: {{ $name }}
  commonName: {{ printf "%s-%s" .role .owner | trunc 64 }}
  uris:
    - spiffe://{{ concat (list (include "triumvir.cluster" $) .role .owner) (.limits | default list) | join "/" }}
  {{- with .hosts }}
  dnsNames: {{ toJson . }}
  {{- end }}
  usages: [digital signature, server auth, client auth]
  duration: {{ $.Values.tls.certManager.duration }}
  privateKey: { algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always }
  issuerRef: {{ toJson $issuer }}
{{- end }}
{{- end }}
