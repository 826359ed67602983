package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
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
	return New(Config{
		Enabled: true, Node: 1, Work: h.Work, Log: h.Log, Image: h.Coord.Image, Submit: h.Coord.Submit, Now: h.Now, NewID: h.NewID,
		Topic: &internaltopic.Replicas{ID: coord.AuditTopic, Node: 1, Image: h.Coord.Image, Set: h.Set, Now: h.Now},
	})
}

// stored drains the trail and returns its records. It verifies the chain if that is whole.
func stored(h *nodetest.Host, trail *Trail) (all []wire.AuditRecord) {
	h.Advance(3 * flushInterval)
	trail.Changed(h.Coord.Image())
	h.Advance(time.Second)
	state := trail.Topic.State(0)
	batches, _, err := trail.Topic.Read(0, state.Start, state.End, 1<<20)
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
	trail := newTrail(h)
	request := func(wantRecords int) (succeeded func()) {
		t.Helper()
		trail.RecordIntent(ann, wire.AuditRecord{Action: "group.seek"}, func(f func(), err error) {
			h.Must(err)
			succeeded = f
		})
		if got := len(stored(h, trail)); got != wantRecords {
			t.Fatalf("%d records, want %d", got, wantRecords)
		}
		return succeeded
	}

	request(1)
	request(1)() // a retry, which succeeds
	request(2)
	h.Advance(intentLifetime)
	request(3)
}

func TestUnrecordedIntentMayNotProceed(t *testing.T) {
	h := nodetest.New(t)
	trail := newTrail(h)
	trail.Submit = func(_ coord.Command, done func(coord.Result, error)) { done(coord.Result{}, wire.CodeTimeout) }
	h.Want(wire.CodeTimeout, h.Wait(func(done func(error)) {
		trail.RecordIntent(ann, wire.AuditRecord{}, func(_ func(), err error) { done(err) })
	}))
}
