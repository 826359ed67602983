package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
)

func init() { commands["txn"], commands["delay"] = Txn, Delay }

const readCommitted = "consume t --read-committed --until-end -o raw"

// openTxn starts produce --txn and returns once its first line is in the log.
// The result ends the input and waits for the command.
func openTxn(ctx context.Context, id, line string) (finish func() error) {
	in, input := io.Pipe()
	acks, out := io.Pipe()
	ended := make(chan error)
	go func() {
		err := Produce(ctx, []string{"t", "--txn", id}, io.MultiReader(strings.NewReader(line+"\n"), in), out, io.Discard)
		out.Close()
		ended <- err
	}()
	acks.Read(make([]byte, 100))
	return func() error {
		input.Close()
		return <-ended
	}
}

func TestProduceTxn(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	s.prints("txn ls -o json", "", "[]\n")
	s.prints("produce t --txn a", "kept\n", "t/0@0\n")
	s.run("produce t --txn a", "")
	s.run("produce t --txn a --abort", "aborted\n")
	s.fails("produce t --txn a -K:", "k:before\nbad\nk:after\n", 1, "aborted: line 2")

	ctx, interrupt := context.WithCancel(t.Context())
	finish := openTxn(ctx, "a", "interrupted")
	interrupt()
	if e, ok := errors.AsType[*exitError](finish()); !ok || e.Code != exitInterrupted {
		t.Fatalf("an interrupt gave %v", e)
	}

	finish = openTxn(t.Context(), "stuck", "hanging")
	s.run("produce t", "plain\n")
	s.prints("consume t -n 1 -o raw", "", "kept\n")
	s.prints("txn ls --hanging --older-than 1h -o json", "", "[]\n")
	if out := s.run("txn ls --older-than 0s", "") + s.run("txn describe stuck -o json", ""); !strings.Contains(out, "stuck  open") || !strings.Contains(out, `"topic": "t"`) {
		t.Fatal(out)
	}
	s.prints("txn abort stuck", "", "aborted transaction stuck\n")
	if err := finish(); err == nil {
		t.Fatal("an aborted transaction committed")
	}
	s.prints(readCommitted, "", "kept\nplain\n")
	s.prints("consume t --until-end --read-uncommitted -o raw", "", "kept\naborted\nbefore\ninterrupted\nhanging\nplain\n")

	s.fails("txn abort stuck", "", exitConflict, "no open transaction")
	s.fails("txn describe none", "", exitNotFound, "UNKNOWN_TXN")
	s.fails("produce t --abort", "", exitUsage, "require --txn")
	s.fails("produce t --txn ''", "", exitUsage, "transactional id")
	s.run("produce t --txn a --txn-timeout 1h", "Flink's default\n")
	s.fails("produce t --txn a --txn-timeout 2h", "", exitUsage, "txn-max-timeout")
}

func TestProduceExpectOffset(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	s.prints("produce t -p 0 --expect-offset 0", "a\nb\n", "t/0@0\nt/0@1\n")
	s.fails("produce t -p 0 --expect-offset 1", "c\n", exitConflict, "ends at offset 2")
	s.fails("produce t -p 0 --expect-offset 2 -K:", "k:c\nbad\n", 1, "nothing was appended")
	s.fails("produce t --expect-offset 2", "c\n", exitUsage, "-p N")
	s.prints(readCommitted, "", "a\nb\n")
}

func TestProduceDelay(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -c max.batch.bytes=4096", "")
	id := strings.Fields(s.run("produce t --delay 365d -k order-7", "distant\n"))[0]
	if out := s.run("delay ls t", ""); !strings.Contains(out, id) || !strings.Contains(out, "order-7") {
		t.Fatal(out)
	}
	s.prints("delay cancel "+id, "", "cancelled "+id+"\n")
	s.fails("delay cancel "+id, "", exitNotFound, "UNKNOWN_DELAY")
	s.prints("delay ls --summary -o json", "", "[]\n")

	s.run("produce t --delay 0s --txn a --abort", "aborted\n")
	s.run("produce t --deliver-at 2001-01-01T00:00:00Z", "a\n")
	s.fails("produce t --delay 10ms", "b\n"+strings.Repeat("x", 5000)+"\nc\n", exitPartly, "line 2")
	s.prints("consume t -n 3 -o raw", "", "a\nb\nc\n")
	s.run("produce t --delay -1d", "d\n")
	s.prints("consume t -n 4 -o raw", "", "a\nb\nc\nd\n")

	for _, flags := range []string{"--delay 367d", "--deliver-at 2199-01-01T00:00:00Z"} {
		s.fails("produce t "+flags, "x\n", exitUsage, "out of range")
	}
	s.fails("produce t --delay soon", "x\n", exitUsage, "delay")
	s.fails("delay cancel 7", "", exitUsage, "not the id")
}
