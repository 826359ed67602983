package ledger

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func wantFinding(t *testing.T, script string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s: found %v, want %q", script, err, want)
	}
}

func TestBankFindsPlantedFaults(t *testing.T) {
	f := func(script string, offset int64, want string) {
		t.Helper()
		var b Bank
		var a *Attempt
		var err error
		worker := new(Instance)
		read := func(i int) { err = errors.Join(err, b.Read([]byte(a.Postings[i].String()))) }
		steps := map[string]func(){
			"begin": func() { a = b.Begin(worker, []Transfer{{}}) }, "fence": func() { b.Fence(worker) },
			"commit": func() { b.Committing(a) }, "ok": func() { b.Ended(a, true) }, "aborted": func() { b.Ended(a, false) },
			"debit": func() { read(0) }, "credit": func() { read(1) },
		}
		for step := range strings.FieldsSeq(script) {
			steps[step]()
		}
		wantFinding(t, script, errors.Join(err, b.Check([]int64{offset})), want)
	}
	f("begin aborted begin commit ok debit credit", 1, "")
	f("begin commit", 0, "")
	f("begin commit fence debit credit", 1, "")
	f("begin commit debit credit aborted", 1, "aborted read")
	f("begin debit commit ok credit", 1, "uncommitted read")
	f("begin fence commit debit credit", 1, "zombie write")
	f("begin commit debit", 1, "partial commit")
	f("begin commit ok", 0, "partial commit")
	f("begin commit ok debit credit", 0, "partial commit")
	f("begin commit", 1, "not exactly once")
	f("begin commit debit credit begin commit debit credit", 1, "not exactly once")
	f("begin commit debit debit", 1, "total")
}

func TestTimetableFindsPlantedFaults(t *testing.T) {
	f := func(p Promise, want string, deliveries ...int64) {
		t.Helper()
		var table Timetable
		var err error
		n, value := table.Add(100)
		table.Set(n, p)
		for _, at := range deliveries {
			err = errors.Join(err, table.Read(value, at))
		}
		wantFinding(t, fmt.Sprint(p, deliveries), errors.Join(err, table.Check()), want)
	}
	f(Scheduled, "", 100)
	f(Unsure, "")
	f(Cancelled, "")
	f(Scheduled, "early", 99)
	f(Scheduled, "lost")
	f(Unsure, "twice", 100, 101)
	f(Cancelled, "cancelled", 100)
}
