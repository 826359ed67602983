package audit

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func noController(_ coord.Command, done func(coord.Result, error)) {
	done(coord.Result{}, wire.CodeTimeout)
}

// readTopics reads once from each topic with a number in [from, to).
func readTopics(trail *Trail, from, to int) {
	for n := from; n < to; n++ {
		trail.Access(ann, dataplane.Access{Op: wire.OpRead, Topic: fmt.Sprint(n), Bytes: 7, Ranges: []dataplane.OffsetRange{offsets(1, 5, 9)}})
	}
}

// countReads checks that the reads are those of readTopics from 0, each once and in order.
func countReads(t *testing.T, all []wire.AuditRecord) (n int) {
	t.Helper()
	for _, r := range all {
		if r.Action != "read" {
			continue
		}
		if r.Resource != fmt.Sprint(n) || r.Principal != "ann" || r.Count != 1 || r.Bytes != 7 || r.Offsets != "1:5-9" {
			t.Fatalf("read %d has the record %+v", n, r)
		}
		n++
	}
	return n
}

func wantReads(t *testing.T, all []wire.AuditRecord, want int) {
	t.Helper()
	if got := countReads(t, all); got != want {
		t.Fatalf("the trail has %d reads, want %d", got, want)
	}
}

func restart(h *nodetest.Host, disk *vfs.MemFS) []wire.AuditRecord {
	h.Restart(disk)
	trail := newTrail(h)
	h.Must(h.Submit(createKey(trail, fmt.Sprint(h.NewID())))) // so that the topic exists
	return stored(h, trail)
}

func spoolFiles(h *nodetest.Host) (names []string) {
	entries, err := h.FS.ReadDir("a")
	h.Must(err)
	for _, e := range entries {
		if strings.HasPrefix(e.Name, "audit-") {
			names = append(names, "a/"+e.Name)
		}
	}
	return names
}

func wantFindings(t *testing.T, trail *Trail, want ...string) {
	t.Helper()
	var report health.Report
	trail.Health(&report)
	var got []string
	for _, f := range report.Findings() {
		got = append(got, f.Kind)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got the findings %q, want %q", got, want)
	}
}

func TestCrashAtAnyPointLosesAndRepeatsNoEvent(t *testing.T) {
	f := func(reads int, absence time.Duration) {
		h := nodetest.New(t)
		trail := newTrail(h)
		readTopics(trail, 0, reads)
		disks := []*vfs.MemFS{h.FS.Clone()}
		h.FS.AfterOp(func(vfs.Op) { disks = append(disks, h.FS.Clone()) })
		if absence > 0 {
			trail.Submit = noController
			h.Advance(absence)
			trail.Submit = h.Coord.Submit
		}
		h.Advance(2 * flushInterval)
		h.FS.AfterOp(nil)
		for _, disk := range disks {
			wantReads(t, restart(h, disk.Crash(vfs.CrashNone)), reads)
			wantReads(t, restart(h, disk.Crash(vfs.CrashAny)), reads)
			wantReads(t, restart(h, disk), reads)
			if left := spoolFiles(h); len(left) > 0 {
				t.Fatalf("%q remain", left)
			}
		}
	}
	f(3, 0)
	f(3, 2*time.Second)
	t.Run("several commands", func(t *testing.T) {
		testenv.Long(t)
		f(700, 0)
	})
}

func TestWaitingEventsSurviveAPowerLoss(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Submit = noController
	for n := range 3 {
		readTopics(trail, n, n+1)
		trail.Login(&admission.Caller{Principal: "ann", Protocol: "http"}, "PLAIN")
		h.Advance(overdueAfter / 2)
	}
	wantFindings(t, trail, "audit_behind")
	all, logins := restart(h, h.FS.Crash(vfs.CrashNone)), int64(0)
	wantReads(t, all, 3)
	for _, r := range all {
		if r.Action == login {
			logins += r.Count
		}
	}
	if logins != 3 {
		t.Fatalf("the trail has %d of 3 logins", logins)
	}
}

func TestOldCopyOfTheSpoolRepeatsNoEvent(t *testing.T) {
	h := nodetest.New(t)
	readTopics(newTrail(h), 0, 1)
	name := spoolFiles(h)[0]
	old, err := readFile(h.FS, name)
	h.Must(err)
	for n := 1; n < maxStreams+3; n++ {
		h.Advance(2 * flushInterval)
		h.Must(storage.ReplaceFile(h.FS, name, old))
		readTopics(newTrail(h), n, n+1)
	}
	wantReads(t, restart(h, h.FS.Clone()), maxStreams+3)
	if n := h.Coord.Image().TableLen(positionTable); n != maxStreams {
		t.Fatalf("%d positions are kept", n)
	}
}

func TestDamageInTheSpoolIsRecorded(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	readTopics(trail, 0, 2)
	h.Must(h.FS.FlipBit(spoolFiles(h)[0], trail.recorder.log.size()-1, 3))
	all := restart(h, h.FS.Clone())
	wantReads(t, all, 1)
	if !slices.ContainsFunc(all, func(r wire.AuditRecord) bool { return r.Action == "audit.gap" }) {
		t.Fatalf("records %+v", all)
	}
}

func TestCrashDuringAWriteNamesTheWriter(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	_, end := trail.BeginWrite(ann, writeTo("ended"))
	end()
	trail.BeginWrite(ann, writeTo("open"))
	h.Advance(5 * flushInterval)
	all := slices.DeleteFunc(restart(h, h.FS.Clone()), func(r wire.AuditRecord) bool { return r.Action != "write" })
	if len(all) != 1 || all[0].Resource != "open" || all[0].Principal != "ann" || all[0].Outcome != "unknown" {
		t.Fatalf("records %+v", all)
	}
}

func TestOverloadKeepsEveryAccess(t *testing.T) {
	testenv.Long(t)
	f := func(spools bool) {
		h := nodetest.New(t)
		trail := newTrail(h)
		if !spools {
			trail.FS = nil
		}
		trail.Submit = noController
		const batches = maxInMemory + 1
		for n := range batches {
			readTopics(trail, n*maxTallies, (n+1)*maxTallies)
			h.Advance(flushInterval)
		}
		if trail.Behind() == spools || spools != (len(spoolFiles(h)) > 0) {
			t.Fatalf("spools is %t, and behind is %t with the files %q", spools, trail.Behind(), spoolFiles(h))
		}
		trail.Submit = h.Coord.Submit
		wantReads(t, stored(h, trail), batches*maxTallies)
		wantFindings(t, trail)
	}
	f(true)
	f(false) // the events wait in memory
}

func TestFullSpoolRefusesOnlyAuditedAccess(t *testing.T) {
	h := nodetest.New(t)
	trail, plane := newTrail(h), h.NewPlane(admission.Config{})
	plane.Audit = trail
	h.Must(h.Submit(coord.CreateTopic{Name: "t", Partitions: 1, Settings: []wire.Setting{{Key: "audit", Value: "reads"}}}))
	f := func(who *admission.Caller, op wire.Op, want wire.Code) {
		t.Helper()
		_, err := plane.ResolveFor(who, op, h.Coord.Image(), wire.PartitionID{Topic: h.Coord.Image().Topic("t").ID})
		h.Want(want, err)
	}
	trail.recorder.charge(maxSpoolBytes, 0)
	wantFindings(t, trail, "audit_behind")
	f(ann, wire.OpRead, wire.CodeBusy)
	f(ann, wire.OpWrite, wire.CodeOK)
	f(nil, wire.OpRead, wire.CodeOK)
	trail.recorder.charge(-1, 0)
	f(ann, wire.OpRead, wire.CodeOK)
}

func TestFloodOfDenialsHidesNoOtherUser(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	for n := range 4 * maxRefusals {
		trail.Observe(&admission.Caller{Principal: "eve", Tenant: fmt.Sprint(n)}, wire.AuditRecord{Resource: "t", Outcome: "denied"})
	}
	trail.Observe(ann, wire.AuditRecord{Resource: "t", Outcome: "denied"})
	rest := stored(h, trail)[2*maxRefusals:]
	if len(rest) != 2 || rest[0].Principal != "eve" || rest[0].Count != 2*maxRefusals || rest[1].Resource != "t" {
		t.Fatalf("%d records after the limit, from %+v", len(rest), rest[0])
	}
}

func TestEventsAreCommittedWhileTheSpoolFails(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	h.FS.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && strings.Contains(op.Name, "audit-") {
			return syscall.ENOSPC
		}
		return nil
	})
	readTopics(trail, 0, 700)
	h.Advance(flushInterval / 2)
	wantFindings(t, trail, "audit_spool_failing")
	wantReads(t, stored(h, trail), 700)
	wantFindings(t, trail, "audit_spool_failing")
	h.FS.BeforeOp(nil)
	h.Advance(3 * flushInterval)
	wantFindings(t, trail)
}

func TestOutageKeepsTimesAndACleanStopIsNoCrash(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Submit = noController
	for range 4 {
		h.Advance(maxBatchAge + 2*flushInterval)
		readTopics(trail, 0, 1)
	}
	_, end := trail.BeginWrite(ann, writeTo("t"))
	end()
	trail.Close()
	all := slices.DeleteFunc(restart(h, h.FS.Crash(vfs.CrashNone)), func(r wire.AuditRecord) bool { return r.ResourceType == "" })
	if len(all) != 4 || all[3].Action != "read" {
		t.Fatalf("records %+v", all)
	}
}

func FuzzSpoolFrame(f *testing.F) {
	f.Add(eventFrame(0, event{count: 1, id: "x", ranges: []dataplane.OffsetRange{offsets(1, 5, 9)}}))
	f.Fuzz(func(t *testing.T, body []byte) {
		file := appendFrame(appendFrame(nil, 1, tallyFrame(wire.AuditRecord{Resource: "t"})), 1, body)
		decodeFile(1, file)
		if lines, intact := decodeFile(2, file); intact || len(lines) > 0 {
			t.Fatal("the frames of another file are accepted")
		}
	})
}

func TestReaderWaitsThroughBriefFailuresOfACommit(t *testing.T) {
	f := func(failsFor time.Duration, wantCommitted bool) {
		t.Helper()
		h := nodetest.New(t)
		trail := newTrail(h)
		readTopics(trail, 0, 3)
		trail.Submit = noController
		var ended, committed bool
		trail.FlushForReader(func() { ended, committed = true, len(trail.recorder.spool.queue) == 0 })
		for waited := time.Duration(0); waited < time.Second; waited += 10 * time.Millisecond {
			if waited == failsFor {
				trail.Submit = h.Coord.Submit
			}
			h.Step(10 * time.Millisecond)
		}
		if !ended || committed != wantCommitted {
			t.Errorf("commits fail for %v: the wait has ended: %v, with all committed: %v", failsFor, ended, committed)
		}
	}
	f(0, true)
	f(50*time.Millisecond, true)
	f(500*time.Millisecond, true)
	f(time.Minute, false) // the trail stays readable during an outage
}
