package cli

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func init() { commands["group"], commands["dlq"] = Group, DLQ }

func (s shell) wantLag(group string, want int) {
	s.t.Helper()
	d := struct{ Lag int }{-1}
	if err := json.Unmarshal([]byte(s.run("group describe -o json "+group, "")), &d); err != nil || d.Lag != want {
		s.t.Fatalf("lag %d (%v), want %d", d.Lag, err, want)
	}
}

func (s shell) outputHas(line string, parts ...string) {
	s.t.Helper()
	out := s.run(line, "")
	for _, part := range parts {
		if !strings.Contains(out, part) {
			s.t.Fatalf("%s prints\n%swithout %q", line, out, part)
		}
	}
}

func TestGroupCommands(t *testing.T) {
	s := newShell(t)
	s.prints("group ls -o json", "", "[]\n")
	s.fails("group describe g", "", exitNotFound, "no group")
	s.run("topic create t", "")
	s.run("produce t", "a\nb\nc\nd\ne\n")
	s.prints("consume t -g g --from 1 -n 2 -o raw", "", "b\nc\n")
	s.wantLag("g", 2)
	s.outputHas("group why g", "no members")
	s.outputHas("group describe g", "CATCH-UP", "no members", "t/0")
	s.outputHas("group describe g -o json", "catch_up", "no_members")
	s.prints("consume t -g g --from start --until-end -o raw", "", "d\ne\n")
	s.prints("consume t -g g --until-end -o raw", "", "")

	s.outputHas("group seek g --to start --dry-run", "repeats 5")
	s.fails("group seek g --to start", "", exitUsage, "--yes")
	s.fails("group seek g --yes", "", exitUsage, "--to")
	s.outputHas("group seek g --to 5 --yes", "none")
	s.wantLag("g", 0)
	s.run("group seek g --to -1 --yes", "")
	s.wantLag("g", 1)
	s.prints("consume t -g replay --temporary --from 1:3 -o raw", "", "b\nc\n")
	s.fails("consume t -g g --temporary", "", exitConflict, "already exists")
	s.run("group delete g --yes", "")
	s.prints("group ls -o json", "", "[]\n")

	s.fails("consume none -g g", "", exitNotFound, "none")
	for _, flags := range []string{"-g ''", "-g g -p 0", "--exec cat", "-g g --retries 1s", "-g g --exec ''", "-g g --exec cat --retries 3", "-g g --session-timeout 1ms"} {
		s.fails("consume t "+flags, "", exitUsage, "")
	}
}

// An interruptingWriter cancels its command during the first write.
type interruptingWriter struct {
	lines  int
	cancel func()
}

func (w *interruptingWriter) Write(b []byte) (int, error) {
	w.cancel()
	w.lines += strings.Count(string(b), "\n")
	return len(b), nil
}

func TestGroupInterruptCommitsWhatWasPrinted(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p 3", "")
	s.run("produce t", strings.Repeat(strings.Repeat("x", 999)+"\n", 1000))
	ctx, cancel := context.WithCancel(t.Context())
	out := &interruptingWriter{cancel: cancel}
	if err := Consume(ctx, split("t -g g -o raw"), nil, out, io.Discard); err != nil || out.lines == 1000 {
		t.Fatalf("printed %d lines: %v", out.lines, err)
	}
	s.wantLag("g", 1000-out.lines)
}

func TestExecAndDeadLetterCommands(t *testing.T) {
	testenv.Long(t)
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t", "ok $(exit 1); `x`\nbad\nworse\nok 2\n")
	picky := "consume t -g g --exec 'grep ^ok || { echo no $TERALOG_RECORD_ATTEMPT >&2; exit 3; }' --retries 1ms,2ms "
	out := s.fails(picky+"-n 2", "", exitPartly, "1 of 2") + s.fails(picky+"--until-end --permanent-exit 3", "", exitPartly, "1 of 2")
	if out != "ok $(exit 1); `x`\nok 2\n" {
		t.Fatalf("the commands printed %q", out)
	}
	s.wantLag("g", 0)
	s.outputHas("dlq ls -o json", `"group": "g"`, `"records": 2`)
	s.outputHas("dlq peek g -o jsonl", `{"topic":"t","partition":0,"offset":1,`, `"value":"bad","headers":[],"attempts":3,"redrives":0,"reason":"exit status 3: no 3"}`, `"attempts":1`)
	s.fails("dlq peek nobody", "", exitNotFound, "no group")
	for _, flags := range []string{"", "--yes --filter colour=red", "--yes --filter ''", "--yes --rate 0", "--yes --rate 5/parsec"} {
		s.fails("dlq redrive g "+flags, "", exitUsage, "")
	}
	s.prints("dlq redrive g --dry-run", "", "dry run: 2 would be redriven, 0 left\n")
	s.prints("dlq redrive g --filter value=worse --rate 100/s --yes", "", "1 redriven, 1 left\n")
	s.prints("consume t -g g --exec cat --until-end", "", "worse")
	s.prints("dlq peek g -o raw", "", "bad\n")
	s.prints("dlq discard g --yes", "", "1 discarded, 0 left\n")
	s.shows("dlq discard g --purge --wait --yes", "0 discarded")
	s.prints("dlq peek g", "", "")
}
