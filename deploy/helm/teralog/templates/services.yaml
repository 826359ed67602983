{{- $name := .Release.Name -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  labels: {app: {{ quote $name }}} # for a ServiceMonitor
spec:
  clusterIP: None
  # Brokers must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: {{ quote $name }}}
  ports:
    - {name: peer, port: 7401}
    - {name: http, port: 7480}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-bootstrap
spec:
  selector: {app: {{ quote $name }}}
  ports:
    - {name: client, port: 7400}
    {{- if .Values.kafka }}
    - {name: kafka, port: 9092}
    {{- end }}
{{- $external := .Values.external }}
{{- $bases := dict "external" $external.basePort "kafka" $external.kafkaBasePort }}
{{- range .Values.kafkaListeners }}
    {{- $port := print "kafka-" (int .port) }}
    {{- $_ := set $bases $port .basePort }}
    - {name: {{ $port }}, port: {{ int .port }}}
{{- end }}
{{- if $external.type }}
{{- range $i := until (int .Values.replicas) }}
{{- $n := add1 $i }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $n }}-external
  annotations: {{ toJson $external.annotations | replace "{n}" (toString $n) }}
spec:
  type: {{ $external.type }}
  # A broker may lead some partitions while it still catches up on others.
  publishNotReadyAddresses: true
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $n }}}
  ports:
    {{- range $port, $base := $bases }}
    {{- if $base }}
    - name: {{ $port }}
      targetPort: {{ $port }}
      port: {{ add $base $n }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $base $n }}
      {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
