# What .ci/run and .ci/full share. Every step prints its name and how long it took.
set -euo pipefail
cd "$(dirname "$0")/.."

only=${STEPS:-.} # a pattern for the names of the steps to run
latest_release=a6370928
simulator=./sim/internal/clustersim
integration=./broker/internal/integration
bin=$(mktemp -d)
trap 'rm -rf "$bin"' EXIT

# Compiling is half of a run. Leave out debug data, and share the cache between checkouts.
plain_flags=$(go env GOFLAGS)
export GOFLAGS="$plain_flags -trimpath -gcflags=all=-dwarf=false -ldflags=-w"
export TEST_MEDIUM=1 # see sim/testenv
export GORACE=atexit_sleep_ms=0

# Compilers, linters and simulators run faster with fewer collections. Other tests keep the default.
compile() { GOGC=400 "$@"; }

step() {
	local name=$1 start=$SECONDS
	shift
	[[ $name == build || $name =~ $only ]] || return 0
	[[ ! $name =~ $only ]] || touch "$bin/matched"
	echo "== $name"
	"$@" </dev/null # an earlier step may have left a shared stdin non-blocking, which Ansible refuses
	echo "== $name: $((SECONDS - start)) s"
}

# overlap runs a step in the background, one for each processor, and prints its output when it
# has ended. It is only for steps that compile or use a simulated clock, which load cannot fail.
overlap() {
	[[ $1 =~ $only ]] || return 0
	while (($(jobs -pr | wc -l) >= $(nproc))); do sleep 0.2; done
	[[ ! -e $bin/failed ]] || return 0
	(
		log=$bin/$BASHPID.log
		step "$@" >"$log" 2>&1 & # in a condition, the step would go on after an error
		wait $! || echo "== FAILED $1" >>"$bin/failed"
		cat "$log"
	) &
}

await_overlapped() {
	wait
	[[ ! -e $bin/failed ]] || { cat "$bin/failed"; return 1; }
}

# Side modules hold other people's clients and systems; their quick tests need only Go.
side_modules() { git ls-files '*/go.mod' | xargs -n 1 dirname; }

# in_workspaces runs a function in each of some side modules. A workspace lets them share this
# module's compiled packages, provided that they use its version of compress.
in_workspaces() {
	local run=$1 compress=github.com/klauspost/compress dir work theirs
	shift
	for dir; do
		work=$(mktemp -d -p "$bin")
		printf 'module versions\ngo 1.27.0\n' >"$work/go.mod"
		theirs=$(grep -o "$compress v[^ ]*" "$dir/go.mod" || true)
		grep -qF "$theirs" go.mod || echo "exclude $theirs" >>"$work/go.mod"
		(
			export GOWORK=$work/go.work
			go work init "$PWD" "$PWD/$dir" "$work"
			cd "$dir"
			"$run"
		)
	done
}

vet() { compile go vet ./...; }
lint() { compile go run honnef.co/go/tools/cmd/staticcheck@v0.8.2 ./...; }

require_match() { [[ -e $bin/matched ]] || { echo "no step matches $only; see .ci/full --list" >&2; return 2; }; }

build() { compile go build -o "$bin/teralog" .; }

# race also poisons released buffers.
race() {
	compile go build -race -tags checked ./broker
	TEST_LONG=${RACE_LONG:-} go test -vet=off -race -tags checked -short -timeout 20m "$@"
}

# The packages in which goroutines share the most state.
concurrent=(
	./mem ./wire ./wire/peer ./wire/rpc ./wire/rpc/transport ./raft ./coord ./repl ./repl/internal/pending ./client ./client/internal/sender ./internal/base/{task,syncmap}
	./broker ./broker/internal/{base/work,base/events,cluster/peernet,listener/kafka}
)
