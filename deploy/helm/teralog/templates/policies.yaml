{{- $name := quote .Release.Name -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  ingress:
    - ports:
        - port: client
        - port: http
        {{- if .Values.kafka }}
        - port: kafka
        {{- end }}
        {{- range .Values.kafkaListeners }}
        - port: kafka-{{ int .port }}
        {{- end }}
        {{- if .Values.external.type }}
        - port: external
        {{- end }}
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels: {app: {{ $name }}}
