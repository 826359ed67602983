# The hosts, the inventory and the clients of fleet.sh. Host N has the address 10.77.0.N.

declare -a machines # the first process of each host that runs
# What the inventory is written from. A stage changes these for good, or for one command.
nodes=(1 2 3) package=$old settings='' listeners='' edit='' dir=$work/cluster

prepare() {
	cd "$work"
	dpkg-deb -x "$new" operator
	export PATH=$work/operator/usr/bin:$PATH TERALOG_CLIENT_PROFILES=$dir/profiles.json LC_ALL=C.UTF-8
	export ANSIBLE_HOME=$work/ansible ANSIBLE_COLLECTIONS_PATH=$work/ansible ANSIBLE_PIPELINING=1 ANSIBLE_HOST_KEY_CHECKING=0 ANSIBLE_NOCOLOR=1
	ansible-galaxy collection install --offline "$deploy/ansible" </dev/null >galaxy.log 2>&1
	ssh-keygen -q -t ed25519 -N '' -f key
	ip link add br0 address 02:00:00:00:00:fe type bridge # else its address changes with its ports
	ip addr add 10.77.0.254/24 dev br0
	ip link set br0 up
}

machine() { # NUMBER
	cp -a "$root" "host$1"
	install -D -m 0600 key.pub "host$1/root/.ssh/authorized_keys"
	: >"host$1/etc/resolv.conf"
	boot "host$1" --network-bridge=br0
	machines[$1]=$init
	nsenter --target "$init" --net sh -c "ip link set host0 address 02:00:00:00:00:0$1 && ip addr add 10.77.0.$1/24 dev host0 && ip link set host0 up"
	await ssh -q -n -i key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null "root@10.77.0.$1" true
}

on() { nsenter --target "${machines[$1]}" --mount --pid --net --root --wd "${@:2}"; }

# lose cuts a host's power, and leaves its files in lost.
lose() { # NUMBER
	ssh -q -O exit -o ControlPath="$work/ssh-10.77.0.$1" "10.77.0.$1" 2>/dev/null || true
	kill -KILL "${machines[$1]}"
	await test ! -e "/proc/${machines[$1]}"
	await eval "! ip link show vb-host$1"
	unset "machines[$1]"
	rm -rf --one-file-system lost
	mv "host$1" lost
	await is_down "$1"
}
is_down() { teralog node ls | grep -E "^$1 .* down "; }

inventory() {
	{
		cat <<END
teralog:
  vars:
    ansible_user: root
    ansible_ssh_private_key_file: $work/key
    ansible_ssh_common_args: -o UserKnownHostsFile=/dev/null
    ansible_control_path: $work/ssh-%%h
    ansible_python_interpreter: /usr/bin/python3
    teralog_dir: $dir
    teralog_package: $package
    teralog_data_dirs: [/disk1/teralog, /disk2/teralog]
    teralog_settings: {reserve: 0, disk-refuse: 100, disk-protect: 100, failure-timeout: 5s, $settings}
    teralog_kafka_listeners: [$listeners]
  hosts:
END
		local n
		for n in "${nodes[@]}"; do echo "    10.77.0.$n: {teralog_node: $n, teralog_rack: r$(((n - 1) % 3 + 1))}"; done
	} | sed -E "$edit" >inventory.yml
}

run() { # PLAYBOOK [FLAG...]
	inventory
	ansible-playbook -i inventory.yml "teralog.cluster.$1" "${@:2}" </dev/null 2>&1 | tee -a output >play.log
}
changed() { grep -qE ' changed=[1-9]' play.log; }
says() { tr -s '\n ' '  ' <play.log | grep -E -- "$1" >/dev/null || fail "the playbook does not say: $1"; }

changes() { # PLAYBOOK [FLAG...]
	echo "$SECONDS s:   $*"
	run "$@" -vvv --diff || fail "$1"
	changed || fail "$1 has changed nothing"
}

keeps() { # PLAYBOOK [FLAG...]
	run "$@" || fail "$1"
	! changed || fail "$1 has changed something"
}

# play also tries a dry run before, and a second run after.
play() { # PLAYBOOK [FLAG...]
	local before
	before=$(state)
	run "$@" --check --diff || fail "the dry run of $1"
	changed || fail "the dry run of $1 shows no change"
	[[ $(state) == "$before" ]] || fail "the dry run of $1 has changed something"
	changes "$@"
	keeps "$@"
}

fails() { # MESSAGE PLAYBOOK [FLAG...]
	echo "$SECONDS s:   $2 fails: $1"
	! run "${@:2}" || fail "$2 has succeeded"
	says "$1"
	(($(wc -c <play.log) < 10000)) || fail "$2 has printed $(wc -c <play.log) bytes"
}

# refuses expects a failure that has changed nothing.
refuses() { # MESSAGE PLAYBOOK [FLAG...]
	local before
	before=$(state)
	fails "$@"
	[[ $(state) == "$before" ]] || fail "$2 has changed something before it failed"
}

# A broker that fails at each start counts as 0, since systemd keeps giving it new processes.
pids() {
	local n
	for n in "${!machines[@]}"; do
		if on "$n" systemctl is-active -q teralog; then on "$n" systemctl show --value -p MainPID teralog; else echo 0; fi
	done
}

state() {
	pids
	ls -d host?/{disk?,var/lib}/teralog 2>/dev/null || true
	find "$dir" host?/etc/teralog host?/usr/bin/teralog -type f -exec cksum {} + 2>/dev/null | sort || true
}

# The clients know the addresses of all hosts that there will be.
start_orders() {
	local brokers first=$(($(<orders) + 1))
	brokers=$(echo 10.77.0.{1..6}:7443 | tr ' ' ,)
	rm -f stop
	ORDERS_BROKERS=$brokers ORDERS_CA=$dir/ca.crt ORDERS_PASSWORD=order-password ORDERS_DB=db "$service" >>service.log 2>&1 &
	worker=$!
	for ((n = first; ; n++)); do
		[[ ! -e stop ]] || break
		printf 'order-%s:created 1h\norder-%s:paid\n' $n $n && echo $n >orders && sleep 0.5
	done | teralog produce orders -K: -q --profile admin --servers "$brokers" --request-timeout 10m --delivery-timeout 10m 2>>producer.log &
	producer=$!
	await test -e "db/order-$first"
}

all_paid() { [[ $(head -qn1 db/order-* | grep -cx paid) == $(<orders) ]]; }

stop_orders() {
	touch stop
	wait $producer || fail "a write has failed"
	await all_paid
	! grep -m3 failed service.log || fail "a write of the service has failed"
	kill $worker
	wait $worker || true
	: >service.log
}
