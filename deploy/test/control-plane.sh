# Starts Kubernetes' API server, scheduler and controllers in the working directory.
# There are four nodes in three zones, and no kubelets.

etcd --data-dir etcd --unsafe-no-fsync --listen-peer-urls http://127.0.0.1:2380 \
	--listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 >etcd.out 2>&1 &
openssl genrsa -out accounts.key 2048
echo 'test,admin,1,system:masters' >tokens.csv
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1 \
	--feature-gates PodTopologyLabelsAdmission=true --disable-admission-plugins TaintNodesByCondition,ServiceAccount \
	--endpoint-reconciler-type none --cert-dir certs --token-auth-file tokens.csv --service-account-issuer test \
	--service-account-key-file accounts.key --service-account-signing-key-file accounts.key >apiserver.out 2>&1 &

export HOME=$PWD KUBECONFIG=$PWD/kubeconfig
install -m 0600 /dev/stdin kubeconfig <<END
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", certificate-authority: certs/apiserver.crt}}]
users: [{name: test, user: {token: test}}]
END
await kubectl get --raw /readyz
kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0 >scheduler.out 2>&1 &
kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --flex-volume-plugin-dir plugins \
	--controllers statefulset,persistentvolume-binder,disruption >controllers.out 2>&1 &

for node in a1 a2 b1 c1; do
	cat <<END
---
apiVersion: v1
kind: Node
metadata:
  name: $node
  labels: {kubernetes.io/hostname: $node, topology.kubernetes.io/zone: zone-${node%?}}
status:
  capacity: {cpu: "8", memory: 32Gi, pods: "10"}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $node}
spec: {capacity: {storage: 100Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /unused}}
END
done | kubectl create -f - >/dev/null

# use_namespace NAME makes a namespace that admits only unprivileged pods the current one.
use_namespace() {
	kubectl create namespace "$1"
	kubectl label namespace "$1" pod-security.kubernetes.io/{enforce,warn}=restricted
	kubectl config set-context --current --namespace "$1"
} >/dev/null
