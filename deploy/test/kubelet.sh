# Stands in for the kubelet, cluster DNS and kube-proxy. It takes commands, variables,
# users, mounts and probes from the API server's pods. Each pod runs in its own network
# and process namespaces, with images/NAME as its read-only root.

node_ip=192.0.2.1
last_address=1
declare -A pod_ip=() pod_job=() pod_pid=() pod_ready=()

mount -t tmpfs tmpfs /run
unmount='umount --lazy --no-mtab /run' # with the pods' roots
ip link add name pods type bridge
ip address add $node_ip/24 dev pods
ip link set pods up
echo '127.0.0.1 localhost' >hosts
echo 'hosts: files' >nsswitch.conf
mount --bind hosts /etc/hosts
mount --bind nsswitch.conf /etc/nsswitch.conf

# spec POD FILTER reads the pod. $c is its container.
spec() { jq -r ".spec.containers[0] as \$c | $2" "pods/$1/pod.json"; }

publish_names() {
	local pod names='127.0.0.1 localhost'
	for pod in "${!pod_ip[@]}"; do
		names+=$'\n'"${pod_ip[$pod]} $(spec "$pod" '"\(.spec.hostname).\(.spec.subdomain).\(.metadata.namespace).svc \(.spec.subdomain)-bootstrap"')"
	done
	printf '%s\n' "$names" "$node_ip nodes.example" >hosts
}

write_secrets() { # POD
	local mode name items file data dir=pods/$1/secrets
	mode=$(printf %o $(($(spec "$1" '.spec.volumes[] | (.projected // .secret // empty).defaultMode') | 0440))) # as fsGroup does
	spec "$1" '.spec.volumes[] | (.secret // .projected.sources[]?.secret) | "\(.name // .secretName) \(.items)"' |
		while read -r name items; do
			kubectl get secret "$name" -o json | jq -r --argjson items "$items" '
				.data as $data | ($items // [.data | keys[] | {key: ., path: .}])[] | "\(.path) \($data[.key])"'
		done | while read -r file data; do base64 -d <<<"$data" >"$dir/$file"; done
	chmod "$mode" "$dir"/*
	chgrp "$(spec "$1" .spec.securityContext.fsGroup)" "$dir"/*
}

write_environment() { # POD
	spec "$1" '
		def expand($env): gsub("\\$\\((?<name>\\w+)\\)"; $env[.name]);
		({"metadata.name": .metadata.name, "metadata.namespace": .metadata.namespace, "status.podIP": "'"${pod_ip[$1]}"'"}
			+ (.metadata.labels | with_entries(.key |= "metadata.labels[\u0027\(.)\u0027]"))) as $fields
		| reduce $c.env[] as $e ({PATH: "/usr/local/bin:/usr/bin", HOME: "/"}; . as $env
			| .[$e.name] = ($e.value // $fields[$e.valueFrom.fieldRef.fieldPath // ""] // "" | expand($env)))
		| to_entries[] | "\(.key)=\(.value)"' >"pods/$1/env"
}

# mount_root POD keeps the claimed volume of an earlier pod of that name.
mount_root() {
	local dir=pods/$1 root=/run/roots/$1 image data secrets
	image=images/$(spec "$1" '$c.image')
	data=$(spec "$1" '$c.volumeMounts[] | select(.name == "data").mountPath')
	secrets=$(spec "$1" '$c.volumeMounts[] | select(.readOnly).mountPath')
	mkdir -p "$root" "$dir/secrets" "$image"/{dev,proc,"$secrets"}
	touch "$image"/{dev/null,etc/hosts}
	install -d -m 2775 -g "$(spec "$1" .spec.securityContext.fsGroup)" "$dir/data"
	write_secrets "$1"
	mount --bind -o ro "$image" "$root"
	mount --bind -o ro hosts "$root/etc/hosts"
	mount --bind /dev/null "$root/dev/null"
	mount --bind -o ro "$dir/secrets" "$root$secrets"
	mount --bind "$dir/data" "$root$data"
}

# connect POD gives it a new address.
connect() {
	pod_ip[$1]=${node_ip%.*}.$((++last_address))
	ip netns add "$1"
	ip link add name "pod$last_address" up master pods type veth peer name eth0 netns "$1"
	ip -n "$1" address add "${pod_ip[$1]}/24" dev eth0
	ip -n "$1" link set eth0 up
	ip -n "$1" link set lo up
}

# as_user POD prints the last arguments of unshare or nsenter before a command, one a line.
as_user() {
	spec "$1" '.spec.securityContext | "--setuid=\(.runAsUser)", "--setgid=\(.fsGroup)", "/usr/bin/env", "-i", "-C", $c.workingDir'
	cat "pods/$1/env"
}

start_pod() { # POD
	local words
	mkdir -p "pods/$1"
	kubectl get pod "$1" -o json >"pods/$1/pod.json"
	connect "$1"
	mount_root "$1"
	write_environment "$1"
	as_user "$1" >"pods/$1/user"
	mapfile -t words < <(cat "pods/$1/user" && spec "$1" '$c.command[]')
	nsenter --net="/run/netns/$1" unshare --pid --fork --mount-proc --root "/run/roots/$1" "${words[@]}" >>"$1.log" 2>&1 &
	pod_job[$1]=$!
	await alive "$1"
	pod_pid[$1]=$(pgrep -P "${pod_job[$1]}")
}

alive() {
	kill -0 "${pod_job[$1]}" || fail "$1 has exited"
	probe "$1" livenessProbe
}

# in_pod POD COMMAND... is kubectl exec.
in_pod() {
	local words
	mapfile -t words <"pods/$1/user"
	nsenter --target "${pod_pid[$1]}" --net --pid --mount --root "${words[@]}" "${@:2}"
}

hook() { # POD FIELD
	local words
	mapfile -t words < <(spec "$1" "\$c.$2.exec.command[]")
	in_pod "$1" "${words[@]}"
}

# probe POD FIELD neither logs in nor verifies the certificate, like the kubelet.
probe() {
	curl -fsSk -m 5 -o /dev/null "$(spec "$1" "\$c.$2"'.httpGet as $get | $c.ports[] | select(.name == $get.port)
		| "\($get.scheme)://'"${pod_ip[$1]}"':\(.containerPort)\($get.path)"')"
}

stop_pod() { # POD
	if kill -0 "${pod_pid[$1]}" 2>/dev/null; then
		hook "$1" lifecycle.preStop >>hooks.log 2>&1 || fail "the preStop hook of $1 failed"
		${after_drain:-:} "$1"
		kill "${pod_pid[$1]}"
		wait "${pod_job[$1]}" || fail "$1 did not stop cleanly"
	fi
	umount -R "/run/roots/$1"
	ip netns delete "$1"
	unset "pod_ip[$1]" "pod_ready[$1]"
	kubectl delete pod "$1" --force --grace-period 0 --wait=false >/dev/null 2>&1
}

# sync_pods starts the scheduled pods and stops the deleted ones.
sync_pods() {
	local pod
	kubectl get pods -o json >pods.json
	for pod in $(jq -r '.items[] | select(.spec.nodeName).metadata.name' pods.json); do
		[[ -v pod_ip[$pod] ]] || start_pod "$pod"
	done
	for pod in $(jq -r '.items[].metadata | select(.deletionTimestamp).name' pods.json); do stop_pod "$pod"; done
}

report_readiness() {
	local pod
	for pod in "${!pod_ip[@]}"; do
		if [[ ! -v pod_ready[$pod] ]] && { alive "$pod" && hook "$pod" startupProbe && probe "$pod" readinessProbe; } >>hooks.log 2>&1; then
			pod_ready[$pod]=1
			${when_ready:-:} "$pod"
			kubectl patch pod "$pod" --subresource status >/dev/null -p '{"status": {"phase": "Running",
				"conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "2000-01-01T00:00:00Z"}]}}'
		fi
	done
}

# roll_out plays the kubelet until the StatefulSet's pods are all current and ready. The
# variables after_drain and when_ready may name a check, which gets the pod's name.
roll_out() {
	local deadline=$((SECONDS + 300))
	while ((SECONDS < deadline)); do
		sync_pods
		publish_names
		report_readiness
		if kubectl get statefulset -o json | jq -e --argjson ready ${#pod_ready[@]} '.items[0]
			| .status.observedGeneration == .metadata.generation
			and ([.spec.replicas, (.status | .replicas, .updatedReplicas, .readyReplicas)] | all(. == $ready))' >/dev/null; then
			return
		fi
		sleep 0.5
	done
	fail "the rollout is stuck"
}

# port_forward POD LOCAL_PORT PORT dials the pod's loopback, as container runtimes do.
port_forward() {
	socat "TCP4-LISTEN:$2,bind=127.0.0.1,fork" EXEC:"nsenter --net=/run/netns/$1 socat - TCP\\:127.0.0.1\\:$3" 2>/dev/null &
}

open_node_ports() {
	local pod port name
	while read -r pod port name; do
		socat "TCP4-LISTEN:$port,bind=$node_ip,fork" \
			"TCP4:$(spec "$pod" '"\(.spec.hostname).\(.spec.subdomain).\(.metadata.namespace).svc:\($c.ports[] | select(.name == "'"$name"'").containerPort)"')" 2>/dev/null &
	done < <(kubectl get services -o json | jq -r '.items[].spec | select(.type == "NodePort")
		| "\(.selector["statefulset.kubernetes.io/pod-name"]) \(.ports[] | "\(.nodePort) \(.targetPort)")"')
}

# outside COMMAND... runs where the pods' names do not resolve.
outside() {
	grep -v '\.svc' hosts >hosts.outside
	unshare --mount sh -ec 'mount --bind hosts.outside /etc/hosts; exec "$@"' sh "$@"
}
