# Three brokers whose clients need neither a login nor TLS. See docs/operate/kubernetes.md.
# Generated from deploy/helm/teralog by deploy/kubernetes/generate.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "teralog"
spec:
  podSelector:
    matchLabels: {app: "teralog"}
  ingress:
    - ports:
        - port: client
        - port: http
        - port: kafka
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels: {app: "teralog"}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "teralog"
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: "teralog"}
---
apiVersion: v1
kind: Service
metadata:
  name: "teralog"
  labels: {app: "teralog"} # for a ServiceMonitor
spec:
  clusterIP: None
  # Brokers must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: "teralog"}
  ports:
    - {name: peer, port: 7401}
    - {name: http, port: 7480}
---
apiVersion: v1
kind: Service
metadata:
  name: teralog-bootstrap
spec:
  selector: {app: "teralog"}
  ports:
    - {name: client, port: 7400}
    - {name: kafka, port: 9092}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "teralog"
spec:
  serviceName: "teralog"
  replicas: 3
  ordinals: {start: 1} # the pod's number is the node number
  podManagementPolicy: Parallel # the first start needs all founders
  selector:
    matchLabels: {app: "teralog"}
  template:
    metadata:
      labels:
        app: "teralog"
    spec:
      terminationGracePeriodSeconds: 180 # includes the preStop hook
      automountServiceAccountToken: false
      enableServiceLinks: false # their TERALOG_ variables would look like settings
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: "teralog"}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: "teralog"}
      containers:
        - name: teralog
          image: "teralog"
          imagePullPolicy: IfNotPresent
          command: [teralog-pod, serve]
          workingDir: /var/lib/teralog
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_DOMAIN, value: "teralog.$(POD_NAMESPACE).svc"}
            # Kubernetes 1.35 copies this label from the node. Without it the variable is empty.
            - {name: POD_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: POD_EXTERNAL_HOST, value: "localhost"}
            - {name: POD_EXTERNAL_BASE_PORT, value: "31400"}
            # The founders. Further pods join them; do not extend the list.
            - name: TERALOG_PEERS
              value: "1@teralog-1.$(POD_DOMAIN):7401,2@teralog-2.$(POD_DOMAIN):7401,3@teralog-3.$(POD_DOMAIN):7401"
            - {name: TERALOG_PEER_CA, value: /run/teralog/ca.crt}
            - {name: TERALOG_TLS_CERT, value: "/run/teralog/$(POD_NAME).crt"}
            - {name: TERALOG_TLS_KEY, value: "credential:$(POD_NAME).key"}
            # fsGroup makes the key group-readable, which is accepted only of a credential.
            - {name: CREDENTIALS_DIRECTORY, value: /run/teralog}
            # Probes dial the pod's address, and kubectl port-forward its loopback.
            - {name: TERALOG_HTTP, value: "0.0.0.0:7480"}
            - {name: TERALOG_PEER_LISTEN, value: "0.0.0.0:7401"}
            - {name: TERALOG_KAFKA_LISTEN, value: "0.0.0.0:9092"}
            - {name: TERALOG_LISTEN, value: "0.0.0.0:7400"}
            - {name: TERALOG_AUTH, value: none}
            # For the hooks and kubectl exec.
            - {name: TERALOG_SERVERS, value: "127.0.0.1:7400"}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: external, containerPort: 7402}
            - {name: http, containerPort: 7480}
            - {name: kafka, containerPort: 9092}
          # Recovery and catching up may take a day; a restart would not speed them up.
          startupProbe:
            exec: {command: [teralog-pod, started]}
            periodSeconds: 5
            timeoutSeconds: 30
            failureThreshold: 17280
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTP}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTP}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec: {command: [teralog-pod, drain]}
          resources:
            requests:
              cpu: "2"
              memory: 4Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/teralog}
            - {name: secrets, mountPath: /run/teralog, readOnly: true}
      volumes:
        - name: secrets
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: "teralog-tls"
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: "100Gi"}
