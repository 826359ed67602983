# Shared by the deployment tests. They need root, and run in network and mount
# namespaces of their own.
set -euo pipefail
[[ -n ${ISOLATED:-} ]] || ISOLATED=1 exec unshare --net --mount ${unshare_flags:-} bash "$0" "$@"
ip link set lo up
deploy=$(realpath "$(dirname "$0")/..")
work=$(mktemp -d)
export no_proxy='*' NO_PROXY='*'
exec {report}>&2 # a failure within await is not redirected

finish() {
	local status=$?
	((status == 0)) || tail -n 15 "$work"/*.log >&$report || true
	exec 2>/dev/null # the shell would report each killed job
	jobs -p | xargs -r kill "-${stop_signal:-KILL}" || true
	wait
	${unmount:-:} # a mount point cannot be removed
	rm -rf --one-file-system "$work" || { sleep 5 && rm -rf --one-file-system "$work" 2>&$report; } # a job's children may still be writing
}
trap finish EXIT

fail() {
	echo "FAIL: $*" >&$report
	exit 1
}

# await COMMAND... repeats a command until it succeeds.
await() {
	local deadline=$((SECONDS + 180))
	until "$@" >"$work/await.log" 2>&1; do
		((SECONDS < deadline)) || fail "timed out: $*"
		sleep 0.5
	done
}
