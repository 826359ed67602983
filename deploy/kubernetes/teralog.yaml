# Three brokers, for Kubernetes 1.31 or later. See docs/deployment.md.
apiVersion: v1
kind: Service
metadata:
  name: teralog
spec:
  clusterIP: None
  # Brokers must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: teralog}
  ports:
    - {name: peer, port: 7401}
---
apiVersion: v1
kind: Service
metadata:
  name: teralog-bootstrap
spec:
  selector: {app: teralog}
  ports:
    - {name: client, port: 7400}
    - {name: kafka, port: 9092}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: teralog
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: teralog}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: teralog
spec:
  podSelector:
    matchLabels: {app: teralog}
  ingress:
    - ports: [{port: client}, {port: kafka}, {port: http}]
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels: {app: teralog}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: teralog
spec:
  serviceName: teralog
  replicas: 3
  ordinals: {start: 1} # the pod's number is the node number
  podManagementPolicy: Parallel # the first start needs all founders
  selector:
    matchLabels: {app: teralog}
  template:
    metadata:
      labels: {app: teralog}
    spec:
      terminationGracePeriodSeconds: 180
      automountServiceAccountToken: false
      enableServiceLinks: false # their TERALOG_ variables would look like settings
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: teralog}
      containers:
        - name: teralog
          image: teralog
          imagePullPolicy: IfNotPresent
          command: [teralog-pod, serve]
          workingDir: /var/lib/teralog
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: POD_DOMAIN, value: "teralog.$(POD_NAMESPACE).svc"}
            # The founders. Further pods join them; do not extend the list.
            - name: TERALOG_PEERS
              value: "1@teralog-1.$(POD_DOMAIN):7401,2@teralog-2.$(POD_DOMAIN):7401,3@teralog-3.$(POD_DOMAIN):7401"
            - {name: TERALOG_LISTEN, value: "$(POD_IP):7400"}
            - {name: TERALOG_PEER_LISTEN, value: "$(POD_IP):7401"}
            - {name: TERALOG_PEER_CA, value: /run/teralog/ca.crt}
            - {name: TERALOG_TLS_CERT, value: "/run/teralog/$(POD_NAME).crt"}
            - {name: TERALOG_TLS_KEY, value: "credential:$(POD_NAME).key"}
            # fsGroup makes the key group-readable, which is accepted only of a credential.
            - {name: CREDENTIALS_DIRECTORY, value: /run/teralog}
            - {name: TERALOG_HTTP, value: "$(POD_IP):7480"}
            - {name: TERALOG_KAFKA_LISTEN, value: "$(POD_IP):9092"}
            - {name: TERALOG_SERVERS, value: "$(POD_IP):7400"}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: http, containerPort: 7480}
            - {name: kafka, containerPort: 9092}
          # Recovery and catching up may take a day; a restart would not speed them up.
          startupProbe:
            exec: {command: [teralog-pod, started]}
            periodSeconds: 5
            timeoutSeconds: 30
            failureThreshold: 17280
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          lifecycle:
            preStop:
              exec: {command: [teralog-pod, drain]}
          resources:
            # No memory limit: it would also bound the page cache.
            requests: {cpu: "2", memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/teralog}
            - {name: tls, mountPath: /run/teralog, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: teralog-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
