{{- /* The container's variables. teralog-pod derives the settings that differ between pods from POD_*. */}}
{{- define "teralog.env" -}}
{{- $name := .Release.Name -}}
- {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
- {name: POD_DOMAIN, value: "{{ $name }}.$(POD_NAMESPACE).svc"}
# Kubernetes 1.35 copies this label from the node. Without it the variable is empty.
- {name: POD_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
{{- with .Values.racks }}
- {name: POD_RACKS, value: {{ join "," . | quote }}}
{{- end }}
- {name: POD_EXTERNAL_HOST, value: {{ quote .Values.external.host }}}
- {name: POD_EXTERNAL_BASE_PORT, value: {{ quote .Values.external.basePort }}}
{{- with .Values.external.kafkaBasePort }}
- {name: POD_EXTERNAL_KAFKA_BASE_PORT, value: {{ quote . }}}
{{- end }}
{{- $listeners := list }}
{{- range .Values.kafkaListeners }}
{{- $tls := hasKey . "tls" | ternary .tls $.Values.secure }}
{{- $listeners = append $listeners (printf "%s %d %d tls=%t %s" .name (int .port) (int .basePort) $tls (.options | default "") | trim) }}
{{- end }}
{{- with $listeners }}
- {name: POD_KAFKA_LISTENERS, value: {{ join ";" . | replace "$" "$$" | quote }}}
{{- end }}
# The founders. Further pods join them; do not extend the list.
- name: TERALOG_PEERS
  value: "1@{{ $name }}-1.$(POD_DOMAIN):7401,2@{{ $name }}-2.$(POD_DOMAIN):7401,3@{{ $name }}-3.$(POD_DOMAIN):7401"
- {name: TERALOG_PEER_CA, value: /run/teralog/ca.crt}
- {name: TERALOG_TLS_CERT, value: "/run/teralog/$(POD_NAME).crt"}
- {name: TERALOG_TLS_KEY, value: "credential:$(POD_NAME).key"}
# fsGroup makes the key group-readable, which is accepted only of a credential.
- {name: CREDENTIALS_DIRECTORY, value: /run/teralog}
# Probes dial the pod's address, and kubectl port-forward its loopback.
- {name: TERALOG_HTTP, value: "0.0.0.0:7480"}
- {name: TERALOG_PEER_LISTEN, value: "0.0.0.0:7401"}
- {name: TERALOG_KAFKA_LISTEN, value: "{{ if .Values.kafka }}0.0.0.0:9092{{ end }}"}
{{- if .Values.secure }}
- {name: TERALOG_LISTEN, value: ""}
- {name: TERALOG_TLS_LISTEN, value: "0.0.0.0:7400"}
- {name: TERALOG_KAFKA_TLS, value: {{ quote .Values.kafka }}}
- {name: TERALOG_HTTP_TLS, value: "true"}
- {name: TERALOG_AUTH, value: scram}
- {name: TERALOG_ADMIN_PASSWORD_FILE, value: "credential:admin.password"}
{{- else }}
- {name: TERALOG_LISTEN, value: "0.0.0.0:7400"}
- {name: TERALOG_AUTH, value: none}
{{- end }}
{{- if .Values.storeKeySecret }}
- {name: TERALOG_STORE_KEY_FILE, value: "credential:store.keys"}
{{- end }}
{{- if .Values.oidcSecret }}
- {name: TERALOG_OIDC_CLIENT_SECRET_FILE, value: "credential:oidc.secret"}
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- /* toJson prints a million without an exponent. Kubernetes reads $$ as $. */}}
- name: TERALOG_{{ upper $key | replace "-" "_" }}
  value: {{ kindIs "string" $value | ternary $value (toJson $value) | replace "$" "$$" | quote }}
{{- end }}
# For the hooks and kubectl exec.
- {name: TERALOG_SERVERS, value: "127.0.0.1:7400"}
{{- if .Values.secure }}
- {name: TERALOG_CLIENT_TLS_CA, value: /run/teralog/ca.crt}
- {name: TERALOG_CLIENT_TLS_SERVER_NAME, value: "{{ $name }}-bootstrap.$(POD_NAMESPACE).svc"}
- {name: TERALOG_USER, value: admin}
- {name: TERALOG_PASSWORD_FILE, value: /run/teralog/admin.password}
{{- end }}
{{- end }}
