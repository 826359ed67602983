# Boots containers for the tests that have sourced lib.sh.
stop_signal=TERM
unified=$(sed -n 's/^0:://p' /proc/self/cgroup)/teralog-test-$$
cgroups=("/sys/fs/cgroup$unified")
if [[ -d /sys/fs/cgroup/systemd ]]; then # the first version of cgroups, perhaps beside the second
	cgroups=("/sys/fs/cgroup/systemd$(sed -n 's/^[0-9]*:name=systemd://p' /proc/self/cgroup)/teralog-test-$$")
	[[ ! -d /sys/fs/cgroup/unified ]] || cgroups+=("/sys/fs/cgroup/unified$unified")
fi
unmount=remove_cgroups
remove_cgroups() { find "${cgroups[@]}" -depth -type d -delete || true; }

# boot FOLDER [FLAG...] sets init to the container's first process. Each container gets a
# cgroup of its own, or its systemd would take the services of the others for its own.
boot() {
	(
		pid=$BASHPID
		for parent in "${cgroups[@]}"; do
			mkdir -p "$parent/$pid"
			echo $pid >"$parent/$pid/cgroup.procs"
		done
		exec systemd-nspawn --directory "$1" --boot --register=no --keep-unit --link-journal=no --resolv-conf=off --console=pipe "${@:2}"
	) </dev/null >"$1.log" 2>&1 &
	await pgrep -P $! -x systemd
	init=$(pgrep -P $! -x systemd)
}
