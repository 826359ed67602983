#!/usr/bin/env bash
# Runs `bench scale` with three brokers and two load hosts, each in its own network
# namespace. It needs iproute2 and user namespaces, but not root.
# usage: bench/namespaces.sh TERALOG [flags of bench scale]
set -euo pipefail
[[ $$ == 1 ]] || exec unshare --map-root-user --net --pid --fork --kill-child --mount-proc "$0" "$@"
teralog=$(realpath "${1:?usage: $0 TERALOG [flags of bench scale]}")
shift
dir=$(mktemp -d)
trap 'kill -KILL $(jobs -p) || true; wait 2>/dev/null; rm -rf "$dir"' EXIT

mount -t tmpfs none /run
ln -s "$teralog" /run/teralog # a runner's path cannot contain spaces
ip link add switch up type bridge
ip address add 192.0.2.254/24 dev switch
for n in 1 2 3 4 5; do
	ip netns add host$n
	ip link add port$n up master switch type veth peer eth0 netns host$n
	ip -n host$n address add 192.0.2.$n/24 dev eth0
	ip -n host$n link set eth0 up
	ip -n host$n link set lo up
done

for n in 1 2 3; do
	nsenter --net=/run/netns/host$n /run/teralog serve --auth none --node $n --data-dir "$dir/$n" --listen 192.0.2.$n:7400 --http 192.0.2.$n:7480 \
		--peers 1@192.0.2.1:7401,2@192.0.2.2:7401,3@192.0.2.3:7401 >"$dir/$n.log" 2>&1 &
done
until [[ $(cat "$dir"/*.log | grep -c 'ready: listen') == 3 ]] && /run/teralog cluster health --servers 192.0.2.1:7400 >"$dir/health.log"; do
	((SECONDS < 60)) || { cat "$dir"/*.log; exit 1; }
	sleep 0.2
done

/run/teralog bench scale --server 192.0.2.1:7400,192.0.2.2:7400,192.0.2.3:7400 --broker-http 192.0.2.1:7480,192.0.2.2:7480,192.0.2.3:7480 \
	--runner 'nsenter --net=/run/netns/host4 /run/teralog' --runner 'nsenter --net=/run/netns/host5 /run/teralog' "$@"
