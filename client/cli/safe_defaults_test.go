package cli

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/teralog/teralog/internal/cli/exitcode"
)

// onNote calls f once a command has written want.
type onNote struct {
	want string
	f    func()
}

func (w onNote) Write(b []byte) (int, error) {
	if strings.Contains(string(b), w.want) {
		w.f()
	}
	return len(b), nil
}

func TestConsumeAwaitsAnOpenTransaction(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t --txn a --abort", "aborted\n")
	finish := openTxn(t.Context(), "slow", "open")
	s.run("produce t", "plain\n")
	s.prints("consume t --until-end --read-uncommitted -o raw", "", "aborted\nopen\nplain\n")
	s.fails("consume t --read-committed --read-uncommitted", "", exitUsage, "exclude each other")
	s.fails("consume t -g g --read-uncommitted --exec true", "", exitUsage, "only committed")

	var out strings.Builder
	commit := sync.OnceFunc(func() { finish() })
	notes := onNote{`t/0 has an open transaction at offset 2; transaction "slow" times out in`, commit}
	err := Consume(t.Context(), split("t --until-end -o raw"), nil, &out, notes)
	if err != nil || out.String() != "open\nplain\n" {
		t.Fatalf("got %q, %v", &out, err)
	}
	s.prints("consume t -g g --until-end -o raw", "", "open\nplain\n")
}

func TestExecFailsWithItsRecords(t *testing.T) {
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t", "a\nb\n")
	s.fails("consume t -g all --until-end --exec false", "", exitPartly, "2 of 2 records failed")
	s.fails("consume t -g some -n 2 --exec 'grep -q a'", "", exitPartly, "1 of 2 records failed")
	s.run("consume t -g retried --until-end --retries 1ms --exec 'test $TERALOG_RECORD_ATTEMPT = 2'", "")
	s.run("group alter queue -c share.delivery.count.limit=1", "")
	s.fails("consume t -g queue --until-end --exec false", "", exitPartly, "2 of 2 records failed")

	for _, flags := range []string{"-g stopped", "-g retrying --retries 1h"} {
		ctx, interrupt := context.WithCancel(t.Context())
		err := Consume(ctx, split("t --exec false "+flags), nil, io.Discard, onNote{"attempt 1 failed", interrupt})
		if interrupt(); err == nil || exitcode.Of(err) != exitPartly {
			t.Errorf("%s, interrupted: got %v", flags, err)
		}
	}
}

func TestRemovalsNeedYes(t *testing.T) {
	s := newShell(t)
	refused := func(line, in string) {
		t.Helper()
		before := s.run("cluster export", "")
		s.fails(line, in, exitUsage, "--yes")
		s.prints("cluster export", "", before)
	}
	s.run("topic create t", "")
	s.run("topic create empty", "")
	s.run("topic create own -c retention=7d", "")
	s.run("produce t -K:", "k:a\nk:b\n")
	s.run("produce own", "a\n")

	for _, setting := range []string{"retention=1s", "retention.ms=1000", "cleanup.policy=compact"} {
		refused("topic alter t -c "+setting, "")
		refused("topic defaults -c "+setting, "")
		refused("cluster apply -", "[topic t]\n"+strings.Replace(setting, "=", " = ", 1))
		refused("cluster apply -", "[defaults]\n"+strings.Replace(setting, "=", " = ", 1))
		s.run("topic alter t --dry-run -c "+setting, "")
		s.run("topic alter empty -c "+setting, "")
	}
	refused("topic alter t -c delay.target=own", "")

	// None of these removes a record.
	s.run("topic alter t -c retention=1d -c retention.bytes=1GiB", "")
	s.run("topic alter t --unset retention --unset retention.bytes", "")
	s.run("topic defaults -c retention=2d", "")
	s.run("topic defaults --unset retention", "")
	s.run("topic compact empty", "")
	s.run("cluster apply -", "[defaults]\nretention = 30s\n[topic t]\nretention = 1d")

	refused("topic alter t --unset retention", "")
	s.run("topic hold t", "")
	s.run("topic alter t -c retention=30s", "")
	refused("topic hold t --release", "")
	s.run("topic hold t --release --yes", "")

	s.run("cluster apply - --yes", "[topic t]\ncleanup.policy = compact")
	refused("topic compact t", "")
	s.run("topic compact t --yes", "")
	s.prints("consume t --until-end -o raw", "", "b\n")

	refused("mirror resume dr --rewind", "")
	refused("mirror create dr --source 127.0.0.1:1 --topics t --failback", "")
}
