package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestImpossiblePositionsAreRefused(t *testing.T) {
	s := newShell(t)
	s.run("topic create t -p 2 -c time.max.ahead=none", "")
	s.run("produce t -p 0", "a\nb\nc\nd\n")
	s.run("produce t -p 1", "e\n")
	s.run("group seek g --topic t --to start --yes", "")
	tomorrow := time.Now().AddDate(0, 0, 1).UTC().Format(time.RFC3339)
	for line, want := range map[string]string{
		"group seek g --yes --to 1799242831":            "@1799242831",
		"group seek g --dry-run --to 1799242831":        "@1799242831",
		"group seek g --yes --to 3":                     "t/1 ends at offset 1",
		"group seek g --yes --to +5":                    "fewer than 5 records",
		"group seek g --yes --to +9223372036854775807":  "fewer than",
		"group seek g --yes --to " + tomorrow:           "in the future",
		"group seek g --yes --to @1799242831000000":     "in the future",
		"topic trim t --yes --before " + tomorrow:       "in the future",
		"topic trim t --yes --before @1799242831000000": "in the future",
		"topic trim t --yes --before 1799242831":        "@1799242831",
		"consume t -e --from 1799242831":                "@1799242831",
		"consume t -e -g new --from 1799242831":         "@1799242831",
		"consume t -e -g new --from " + tomorrow:        "in the future",
		"consume t -e -g new --from +5":                 "OUT_OF_RANGE",
	} {
		if _, notes, code := s.try(line, strings.NewReader("")); code != exitConflict || !strings.Contains(notes, want) {
			t.Errorf("%s: exit %d, %q; want %q", line, code, notes, want)
		}
	}
	s.wantLag("g", 5)
	s.fails("group describe new", "", exitNotFound, "no group")

	s.run("group seek g --yes --to 4 -p 0", "")
	s.prints("consume t -e -g g --from 99 -f %v", "", "e") // only a new group starts there
	s.run("group seek g --yes --to +2", "")
	s.wantLag("g", 2)
	s.run("group seek g --yes --to now", "")
	s.run("topic trim t -p 0 --before 1 --yes", "")
	s.outputHas("group seek g --yes --to 0", "outside")
	s.wantLag("g", 4)
	s.run("produce t -p 1 --input json", `{"time":"`+tomorrow+`"}`)
	s.run("group seek g --yes --to "+tomorrow, "")
	s.wantLag("g", 1)
}

func TestRelativePositionsCountRecords(t *testing.T) {
	s := newShell(t)
	f := func(flags, want string) {
		t.Helper()
		if got := s.run("consume -f %v "+flags, ""); got != want {
			t.Errorf("consume %s prints %q, want %q", flags, got, want)
		}
	}
	s.run("topic create t", "")
	s.run("produce t --txn a", "1\n2\n")
	s.run("produce t --txn b", "3\n")
	s.await("consume t -e --read-committed -f %v", "123")
	f("t -e --from -1", "3")
	f("t -e --from -2", "23")
	f("t -e --from -4", "123")
	f("t -e --from +2", "3")
	f("t --from -3:-1", "12")
	f("t --from :+3", "123")
	f("t -e --from -1 -g new", "3")

	s.try("produce t --txn c --abort", strings.NewReader("x\n"))
	s.run("produce t --txn d", "4\n")
	s.await("consume t -e --read-committed -f %v", "1234")
	f("t -e --from -2 --read-uncommitted", "x4")
	f("t -e --from -2", "34")
	s.run("group seek g --topic t --to -2 --yes", "")
	f("t -e -g g --read-committed", "34")

	s.run("topic create table -c cleanup.policy=compact", "")
	var updates strings.Builder
	for i := range 7 {
		updates.WriteString(strings.Repeat(fmt.Sprintf("k%d:%d\n", i, i), 100))
	}
	s.run("produce table -K: -q", updates.String())
	s.run("topic compact table --yes", "")
	for n := range 8 {
		f(fmt.Sprintf("table -e --from -%d", n), "0123456"[7-n:])
		f(fmt.Sprintf("table -e --from +%d", n), "0123456"[n:])
	}
	f("table -e --from -8", "0123456")
	s.fails("consume table -e -g late --from +50", "", exitConflict, "beyond the end")
	f("table -e -g late --from +2:-2", "234")
	f("table -e -g late --from +50", "56")
}
