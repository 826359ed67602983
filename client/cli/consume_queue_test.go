package cli

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestConsumeAQueue(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t", "a\nb\nc\nd\n")
	s.run("group alter q -c share.delivery.count.limit=1", "")
	s.fails("consume t -g q --from end", "", exitUsage, "share.auto.offset.reset")
	s.fails("consume t -g q --offset end", "", exitUsage, "share.auto.offset.reset")
	s.fails("consume t -g q --exec true --retries 1s", "", exitUsage, "share.backoff.ms")
	s.fails("consume t -g q --key k", "", exitUsage, "count as done")
	s.fails("consume t -g q --read-uncommitted", "", exitUsage, "share.isolation.level")

	s.prints("consume t -g q -n 1 -o jsonl", "", s.run("consume t -n 1 -o jsonl", ""))
	s.fails("consume t -g q -n 1 --exec 'echo unpaid >&2; exit 3'", "", exitPartly, "dead letters: 1")
	s.prints("consume t -g q --until-end -f %v", "", "cd")
	s.prints("consume t -g q --until-end --exec cat", "", "")
	s.outputHas("dlq peek q", "exit status 3: unpaid")

	s.run("group alter latest -c share.auto.offset.reset=latest", "")
	s.prints("consume t -g latest --until-end", "", "")
}

func TestWhyNamesAWaitingKey(t *testing.T) {
	testenv.Medium(t)
	s := newShell(t)
	s.run("topic create t", "")
	s.run("produce t --input jsonl", `{"key":"o\u001b[2J\n7","value":"paid"}
{"key":"o\u001b[2J\n7","value":"shipped"}
`)
	s.run("group alter q -c share.order=strict -c share.delivery.count.limit=1", "")
	s.fails("consume t -g q -n 1 --exec 'echo unpaid >&2; exit 3'", "", exitPartly, "dead letters: 1")
	s.prints("consume t -g q --until-end", "", "") // ends once the letter is written
	s.outputHas("group why q", `key "o\x1b[2J\n7" waits with 1 record behind the dead letter of offset 0 of t/0: "exit status 3: unpaid"`)

	s.prints("dlq redrive q --yes", "", "1 redriven, 0 left\n")
	s.prints("consume t -g q -n 2 -f %v,", "", "paid,shipped,")
	if out := s.run("group why q", ""); strings.Contains(out, "dead letter") {
		t.Errorf("after the redrive: %s", out)
	}
}
