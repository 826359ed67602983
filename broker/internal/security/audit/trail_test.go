package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

var ann = &admission.Caller{Principal: "ann"}

func newTrail(h *nodetest.Host) *Trail {
	trail := New(Config{
		FS: h.FS, Dir: "a", Manual: true, Incarnation: h.NewID(),
		Enabled: true, Node: 1, Work: h.Work, Log: h.Log, Image: h.Coord.Image, Submit: h.Coord.Submit, Now: h.Now, NewID: h.NewID,
		Topic: &internaltopic.Replicas{ID: coord.AuditTopic, Node: 1, Image: h.Coord.Image, Set: h.Set, Now: h.Now},
	})
	h.Must(trail.Recover())
	return trail
}

// stored drains the trail and returns its records. It verifies the chain if that is whole.
func stored(h *nodetest.Host, trail *Trail) (all []wire.AuditRecord) {
	h.Advance(3 * flushInterval)
	trail.Changed(h.Coord.Image())
	h.Advance(time.Second)
	for range 10 { // the metadata takes only some megabytes at a time
		if len(trail.recorder.spool.queue)+backlog(h.Coord.Image(), 1) > 0 {
			h.Advance(flushInterval)
			trail.Changed(h.Coord.Image())
			h.Advance(time.Second)
		}
	}
	state := trail.Topic.State(0)
	batches, _, err := trail.Topic.Read(0, state.Start, state.End, 64<<20)
	h.Must(err)
	lines, err := linesOf(batches, state.Start)
	h.Must(err)
	var chain wire.AuditChain
	for line := range bytes.Lines(lines) {
		var r wire.AuditRecord
		h.Must(json.Unmarshal(line, &r))
		if state.Start == 0 {
			h.Must(chain.Next(bytes.TrimSpace(line)))
		}
		all = append(all, r)
	}
	return all
}

func createKey(trail *Trail, key string) coord.Command {
	return trail.Wrap(ann, coord.Put{Ops: []coord.Op{{Table: "test", Key: key, Expect: coord.Absent}}}, wire.AuditRecord{Action: key})
}

func TestRecordCommitsWithItsChange(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	h.Must(h.Submit(createKey(trail, "a")))
	h.Want(wire.CodeConflict, h.Submit(createKey(trail, "a")))
	if all := stored(h, trail); len(all) != 1 || all[0].Principal != "ann" || backlog(h.Coord.Image(), 1) != 0 {
		t.Fatalf("records %+v", all)
	}
}

func TestNewLeaderRepeatsNoRecord(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	h.Must(h.Submit(coord.CreateInternalTopic{ID: coord.AuditTopic}))
	trail.Submit = func(coord.Command, func(coord.Result, error)) {} // it appends, but never deletes from the metadata
	h.Must(h.Submit(createKey(trail, "a")))
	stored(h, trail)
	h.Restart(h.FS.Clone())
	h.Must(h.Submit(createKey(trail, "b")))
	if all := stored(h, newTrail(h)); len(all) != 2 || all[1].Action != "b" {
		t.Fatalf("records %+v", all)
	}
}

func TestChainOutlivesRetention(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	h.Must(h.Submit(createKey(trail, "a")))
	first := stored(h, trail)[0]
	h.Set.Replica(partition).Trim(1, func(_ wire.Offset, err error) { h.Must(err) })
	h.Must(h.Submit(createKey(trail, "b")))
	if next := stored(h, trail)[0]; next.Seq != 2 || next.Prev != first.Hash {
		t.Fatalf("%+v follows %+v", next, first)
	}
}

func TestEqualEventsShareARecordDespiteRetries(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Submit = func(cmd coord.Command, done func(coord.Result, error)) {
		trail.Submit = h.Coord.Submit
		h.Coord.Submit(cmd, func(r coord.Result, _ error) { done(r, wire.CodeTimeout) })
	}
	for n := range int64(3) {
		trail.Observe(ann, wire.AuditRecord{Action: "read", Outcome: "ok", Bytes: 10 * n})
	}
	if all := stored(h, trail); len(all) != 1 || all[0].Count != 3 || all[0].Bytes != 30 {
		t.Fatalf("records %+v", all)
	}
}

func TestFloodIsCountedAndDisplacesNothing(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	for n := range maxRefusals + 500 {
		trail.Observe(&admission.Caller{Principal: fmt.Sprint(n)}, wire.AuditRecord{Action: "login", Outcome: "failed"})
	}
	trail.Observe(ann, wire.AuditRecord{Resource: "t", Outcome: "denied"})
	if rest := stored(h, trail)[maxRefusals:]; len(rest) != 2 || rest[0].Count != 500 || rest[1].Resource != "t" {
		t.Fatalf("%d records after the limit, from %+v", len(rest), rest[0])
	}
}

func TestRetriedIntentIsRecordedOnce(t *testing.T) {
	h := nodetest.New(t)
	trail, seen := newTrail(h), 0
	request := func(result error, want string) {
		t.Helper()
		seek := wire.AuditRecord{Action: "group.seek"}
		h.Must(h.Wait(func(done func(error)) { trail.RecordIntent(ann, seek, done) }))
		trail.RecordOutcome(ann, seek, result)
		var got []string
		for _, r := range stored(h, trail)[seen:] {
			got = append(got, strings.TrimSpace(r.Outcome+" "+r.Error))
		}
		if seen += len(got); strings.Join(got, ", ") != want {
			t.Fatalf("got the records %q, want %q", got, want)
		}
	}

	request(wire.CodeBusy, "requested, failed BUSY")
	request(wire.CodeBusy, "")
	request(wire.CodeTimeout, "unknown TIMEOUT")
	request(nil, "ok")
	request(wire.CodeBusy, "requested, failed BUSY")
	h.Advance(intentLifetime)
	request(wire.CodeBusy, "requested, failed BUSY")
}

func TestUnrecordedIntentMayNotProceed(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Submit = func(_ coord.Command, done func(coord.Result, error)) { done(coord.Result{}, wire.CodeTimeout) }
	h.Want(wire.CodeTimeout, h.Wait(func(done func(error)) { trail.RecordIntent(ann, wire.AuditRecord{}, done) }))
}

func TestOutcomeOutlastsTheControllersAbsence(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Submit = func(_ coord.Command, done func(coord.Result, error)) { done(coord.Result{}, wire.CodeTimeout) }
	trail.RecordOutcome(ann, wire.AuditRecord{Action: "topic.trim"}, nil)
	h.Advance(5 * time.Second)
	trail.Submit = h.Coord.Submit
	if all := stored(h, trail); len(all) != 1 || all[0].Outcome != "ok" || all[0].Principal != "ann" {
		t.Fatalf("records %+v", all)
	}
}

func TestRepeatedHTTPLoginsShareARecord(t *testing.T) {
	h := nodetest.New(t)
	trail, scraper := newTrail(h), &admission.Caller{Principal: "ann", Protocol: "http"}
	wantCounts := func(want ...int64) {
		t.Helper()
		var got []int64
		for _, r := range stored(h, trail) {
			got = append(got, r.Count)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got records with the counts %v, want %v", got, want)
		}
	}
	for range 10 {
		trail.Login(scraper, "PLAIN")
		h.Advance(15 * time.Second)
	}
	wantCounts(1)
	h.Advance(loginWindow)
	wantCounts(1, 9)
	trail.Login(scraper, "PLAIN")
	trail.Login(scraper, "PLAIN")
	wantCounts(1, 9, 1)
	trail.EndLogins()
	wantCounts(1, 9, 1, 1)
}

func TestIDsAreListedUpToALimitOrAll(t *testing.T) {
	h := nodetest.New(t)
	trail, listed, counted := newTrail(h), map[string]int{}, map[string]int64{}
	for n := range 200 {
		for _, topic := range []string{"plain", "audited"} {
			trail.ObserveID(ann, wire.AuditRecord{Resource: topic}, nil, fmt.Sprint(n), topic == "audited")
		}
	}
	for _, r := range stored(h, trail) {
		listed[r.Resource] += len(strings.Fields(r.Detail))
		counted[r.Resource] += r.Count
	}
	if listed["plain"] != idsPerRecord || listed["audited"] != 200 || counted["plain"] != 200 || counted["audited"] != 200 {
		t.Fatalf("listed %v and counted %v", listed, counted)
	}
}

// Eviction to the tier can empty the local log before the metadata knows its last record.
func TestEmptiedLogRepeatsNoRecord(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	h.Must(h.Submit(coord.CreateInternalTopic{ID: coord.AuditTopic}))
	trail.Submit = func(coord.Command, func(coord.Result, error)) {}
	h.Must(h.Submit(createKey(trail, "a")))
	first := stored(h, trail)[0]
	h.Set.Replica(partition).Trim(1, func(_ wire.Offset, err error) { h.Must(err) })
	h.Must(h.Submit(createKey(trail, "b")))
	if all := stored(h, newTrail(h)); len(all) != 1 || all[0].Seq != 2 || all[0].Prev != first.Hash {
		t.Fatalf("%+v follow %+v", all, first)
	}
}
