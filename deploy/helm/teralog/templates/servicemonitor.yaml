{{- $name := .Release.Name }}
{{- $monitor := .Values.serviceMonitor | default dict }}
{{- if $monitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote $name }}
  {{- with $monitor.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {app: {{ quote $name }}}
  endpoints:
    - port: http
      {{- with $monitor.interval }}
      interval: {{ . }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $monitor.job | default "teralog" | quote }}}
        # A pod keeps its name over a restart, but not its address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- if .Values.secure }}
      scheme: https
      tlsConfig:
        # Prometheus dials the pod's address, which no certificate names.
        serverName: {{ $name }}-bootstrap.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ .Values.tlsSecret | default (print $name "-tls") | quote }}, key: ca.crt}
      basicAuth:
        username: {name: {{ quote $monitor.loginSecret }}, key: username}
        password: {name: {{ quote $monitor.loginSecret }}, key: password}
      {{- end }}
{{- end }}
