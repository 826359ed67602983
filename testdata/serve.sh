# Sourced by the scripts that freeze a sample of one broker. It sets bin to their first
# argument, out to their folder, and work to a temporary folder, which it enters.
bin=$(realpath "$1") out=$(realpath "$(dirname "$0")")
work=$(mktemp -d) pid=
trap 'kill -9 $pid 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

# serve [FLAG...] starts the broker, and sets pid and TERALOG_SERVERS.
serve() {
	: >ready
	"$bin" serve --data-dir data --listen 127.0.0.1:0 --http '' --reserve 0 --log-level error "$@" >>ready &
	pid=$!
	until grep -q ready: ready; do
		kill -0 $pid
		sleep 0.1
	done
	TERALOG_SERVERS=$(grep -om1 '127.0.0.1:[0-9]*' ready)
	export TERALOG_SERVERS
}
