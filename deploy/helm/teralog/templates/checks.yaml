{{- /* The rules that values.schema.json does not express. */}}
{{- $external := .Values.external }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,47}$" .Release.Name) }}
  {{- fail "the release names Services: begin it with a letter, and use up to 48 of a-z 0-9 -" }}
{{- end }}
{{- if and $external.type (not .Values.secure) }}
  {{- fail "external.type needs secure=true, or anyone outside would have full access" }}
{{- end }}
{{- if and $external.type (eq $external.host "localhost") }}
  {{- fail "external.type needs external.host, the name by which clients reach a broker" }}
{{- end }}
{{- if and (eq $external.type "LoadBalancer") (not (contains "{n}" $external.host)) }}
  {{- fail "each broker has its own load balancer, so external.host needs {n}" }}
{{- end }}
{{- if and $external.sourceRanges (ne $external.type "LoadBalancer") }}
  {{- fail "external.sourceRanges needs external.type=LoadBalancer" }}
{{- end }}
{{- if $external.kafkaBasePort }}
  {{- if not .Values.kafka }}
    {{- fail "external.kafkaBasePort needs kafka=true" }}
  {{- end }}
  {{- $gap := sub $external.basePort $external.kafkaBasePort }}
  {{- if lt (max $gap (sub 0 $gap)) (int64 .Values.replicas) }}
    {{- fail "the ports after external.basePort and external.kafkaBasePort overlap" }}
  {{- end }}
{{- end }}
{{- $names := ternary (list "default") list .Values.kafka }}
{{- $ports := concat (list 7400 7401 7402 7480) (ternary (list 9092) list .Values.kafka) }}
{{- $bases := compact (list $external.basePort $external.kafkaBasePort) }}
{{- range $l := .Values.kafkaListeners }}
  {{- if or (has .name $names) (has (int .port) $ports) }}
    {{- fail (printf "kafkaListeners: the name %s or the port %d is taken" .name (int .port)) }}
  {{- end }}
  {{- $names = append $names .name }}
  {{- $ports = append $ports (int .port) }}
  {{- if .basePort }}
    {{- range $bases }}
      {{- if lt (max (sub . $l.basePort) (sub $l.basePort .)) (int64 $.Values.replicas) }}
        {{- fail (printf "kafkaListeners: the ports after the basePort of %s overlap with others" $l.name) }}
      {{- end }}
    {{- end }}
    {{- $bases = append $bases .basePort }}
    {{- if and $external.type (hasKey . "tls") (not .tls) }}
      {{- fail (printf "kafkaListeners: %s needs tls, since external.type exposes it" .name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and .Values.racks (lt (len .Values.racks) (int .Values.replicas)) }}
  {{- fail "racks needs an entry for every broker" }}
{{- end }}
{{- range $key, $_ := .Values.settings }}
  {{- if regexMatch "^(node|data-dir|rack|peers|join|peer-ca|auth|admin-password-file|tenants|kafka-listener|http|http-pprof|(http|kafka)-tls|tls-(cert|key|client-ca)|(.*-)?(listen|advertise))$" $key }}
    {{- fail (printf "settings.%s cannot be set: the chart's ports and hooks depend on it" $key) }}
  {{- end }}
{{- end }}
{{- $settings := .Values.settings | default dict }}
{{- range $value, $key := dict "storeKeySecret" "store-key-file" "oidcSecret" "oidc-client-secret-file" }}
  {{- if and (get $.Values $value) (hasKey $settings $key) }}
    {{- fail (printf "%s already sets settings.%s" $value $key) }}
  {{- end }}
{{- end }}
{{- if and .Values.oidcSecret (not .Values.secure) }}
  {{- fail "oidcSecret needs secure=true" }}
{{- end }}
{{- if and .Values.oidcSecret (not (get $settings "oidc-client-id")) }}
  {{- fail "oidcSecret needs settings.oidc-client-id" }}
{{- end }}
{{- if hasKey (.Values.podLabels | default dict) "app" }}
  {{- fail "podLabels.app cannot be set: the chart selects its pods by it" }}
{{- end }}
{{- $volumes := list "data" "secrets" }}
{{- range .Values.extraVolumes }}
  {{- if has .name $volumes }}
    {{- fail (printf "extraVolumes: the name %s is taken" .name) }}
  {{- end }}
  {{- $volumes = append $volumes .name }}
{{- end }}
{{- range .Values.extraVolumeMounts }}
  {{- if not (has .name $volumes) }}
    {{- fail (printf "extraVolumeMounts: %s is not in extraVolumes" .name) }}
  {{- end }}
  {{- if regexMatch "^(/var/lib/teralog|(/var/lib/teralog/data|/run/teralog)(/.*)?)$" (clean .mountPath) }}
    {{- fail (printf "extraVolumeMounts: %s would hide the broker's data or secrets" .mountPath) }}
  {{- end }}
{{- end }}
{{- with .Values.serviceMonitor }}
  {{- if and .enabled $.Values.secure (not .loginSecret) }}
    {{- fail "with secure=true, Prometheus must log in: set serviceMonitor.loginSecret" }}
  {{- end }}
{{- end }}
