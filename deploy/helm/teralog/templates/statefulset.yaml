{{- /* serviceName, selector, podManagementPolicy and volumeClaimTemplates are immutable: a change breaks upgrades. */}}
{{- $name := quote .Release.Name }}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.secure -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  ordinals: {start: 1} # the pod's number is the node number
  podManagementPolicy: Parallel # the first start needs all founders
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels:
        app: {{ $name }}
        {{- range $key, $value := .Values.podLabels }}
        {{ quote $key }}: {{ quote $value }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: 180 # includes the preStop hook
      automountServiceAccountToken: false
      enableServiceLinks: false # their TERALOG_ variables would look like settings
      {{- range $key, $value := pick .Values "imagePullSecrets" "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- if .Values.onePerNode }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ $name }}}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zoneSpread }}
          labelSelector:
            matchLabels: {app: {{ $name }}}
      containers:
        - name: teralog
          image: {{ quote .Values.image }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          command: [teralog-pod, serve]
          workingDir: /var/lib/teralog
          env:
            {{- include "teralog.env" . | nindent 12 }}
          {{- with .Values.envFrom }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: external, containerPort: 7402}
            - {name: http, containerPort: 7480}
            {{- if .Values.kafka }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            {{- range .Values.kafkaListeners }}
            - {name: kafka-{{ int .port }}, containerPort: {{ int .port }}}
            {{- end }}
          # Recovery and catching up may take a day; a restart would not speed them up.
          startupProbe:
            exec: {command: [teralog-pod, started]}
            periodSeconds: 5
            timeoutSeconds: 30
            failureThreshold: 17280
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec: {command: [teralog-pod, drain]}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/teralog}
            - {name: secrets, mountPath: /run/teralog, readOnly: true}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: {{ .Values.tlsSecret | default (print .Release.Name "-tls") | quote }}
              {{- if .Values.secure }}
              - secret:
                  name: {{ .Values.adminSecret | default (print .Release.Name "-admin") | quote }}
                  items: [{key: password, path: admin.password}]
              {{- end }}
              {{- with .Values.storeKeySecret }}
              - secret:
                  name: {{ quote . }}
                  items: [{key: store.keys, path: store.keys}]
              {{- end }}
              {{- with .Values.oidcSecret }}
              - secret:
                  name: {{ quote . }}
                  items: [{key: client-secret, path: oidc.secret}]
              {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
