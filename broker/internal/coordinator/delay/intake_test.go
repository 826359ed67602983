package delay

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

var laterRoute = Route{wire.PartitionID{Topic: 3000}, 2000}

// A fakeTopic is a delay topic for partition 0. It exists once it has a record, and returns one batch at a time.
type fakeTopic struct {
	Topics
	image   *coord.Image
	batches []wire.Batch
	end     wire.Offset
	asked   wire.Offset // by the last fetch that got a response
	respond func()      // to the waiting fetch

	followers, lagging int
	refusal            error // of Admit
	unlisted           bool  // Routes lags
}

func (f *fakeTopic) Routes(int32) []Route {
	if f.unlisted {
		return nil
	}
	return []Route{laterRoute}[:min(f.end, 1)]
}

func (*fakeTopic) Current(Route) bool { return true }

func (*fakeTopic) Claimed(int32) []wire.PartitionID { return nil }

func (f *fakeTopic) Replicas(Route) (inSync, assigned int) {
	return 1 + f.followers - f.lagging, 1 + f.followers
}

func (f *fakeTopic) Image() *coord.Image { return f.image }

// imageWithClaims returns metadata in which the routes hold their claims.
func imageWithClaims(t testing.TB, routes ...Route) *coord.Image {
	h := nodetest.New(t)
	for some := range slices.Chunk(routes, maxClaimSteps) {
		var put coord.Put
		for _, r := range some {
			put.Ops = append(put.Ops, Claim{Route: r, phase: claimOpen, version: coord.Absent}.op())
		}
		h.Must(h.Submit(put))
	}
	return h.Node.Image()
}

func (f *fakeTopic) Admit(Route) (int, Writer, error) {
	return 64 << 10, Writer{Via: "later"}, f.refusal
}

func (*fakeTopic) Invalid(Route) (wire.PartitionID, error) {
	return wire.PartitionID{Topic: 2001, Partition: 1}, nil
}

func (f *fakeTopic) read(from wire.Offset) wire.FetchResult {
	f.asked = from
	r := wire.FetchResult{Stable: f.end}
	if i := slices.IndexFunc(f.batches, func(b wire.Batch) bool { return b.NextOffset() > from }); i >= 0 {
		r.Data = f.batches[i]
	}
	return r
}

func timeout(key, value string, millis int64) wire.Record {
	return wire.Record{Key: []byte(key), Value: []byte(value), Headers: []wire.Header{{Key: []byte(delayHeader), Value: fmt.Append(nil, millis)}}}
}

func tombstone(key string) wire.Record { return wire.Record{Key: []byte(key)} }

// produce appends a batch to the delay topic.
func (r *rig) produce(records ...wire.Record) { r.topic.append(r.now().Wall, records) }

func (f *fakeTopic) append(now int64, records []wire.Record) {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: laterRoute.Source.Topic})
	for _, rec := range records {
		builder.Add(rec.Time, rec.Key, rec.Value, rec.Headers)
	}
	buf, _ := builder.Build()
	defer buf.Release()
	b := wire.Batch(bytes.Clone(buf.B))
	b.Stamp(f.end, 0, now, false)
	f.batches, f.end = append(f.batches, b), b.NextOffset()
}

// fetch serves one fetch.
func (r *rig) fetch() {
	r.c.RoutesChanged(0, func(error) {})
	r.Settle()
	respond := r.topic.respond
	r.topic.respond = nil
	respond()
	r.Settle()
}

func (r *rig) takeAll() {
	for r.topic.asked = 0; r.topic.asked < r.topic.end; {
		r.fetch()
	}
}

func TestTombstones(t *testing.T) {
	r, null := newRig(t), timeout("null", "", 1000)
	null.Value = nil
	r.schedule(wire.CodeOK, 0, wire.Record{Key: []byte("a"), Value: []byte("direct")}, 500)
	r.produce(timeout("a", "stored", 1000), timeout("null", "kept", 1000))
	r.produce(timeout("a", "same batch", 1000), tombstone("a"), timeout("a", "again", 1000), null, tombstone("unknown"), wire.Record{})
	r.takeAll()
	r.wantAfter(2*time.Second, 0, "direct", "kept", "again", "")
	if s := r.c.Stats(); s.Cancelled != 2 || s.Missed != 1 || s.Invalid != 1 {
		t.Errorf("%+v", s)
	}
}

func TestOverdueRecordsAwaitTheTombstonesAfterAStart(t *testing.T) {
	f := func(unlisted bool, leader wire.NodeID, silence time.Duration) {
		t.Helper()
		r := newRig(t)
		r.produce(timeout("a", "cancelled", 1000), timeout("b", "due", 1000))
		r.takeAll()
		r.produce(tombstone("a"))
		r.topic.unlisted, r.step = unlisted, time.Hour
		r.c.config.Leader = func(wire.PartitionID) (wire.NodeID, bool) { return leader, true }
		r.Elect()
		r.wantAfter(silence, 0)
		r.topic.unlisted, leader = false, 1
		r.takeAll()
		r.wantAfter(time.Second, 0, "due")
	}
	f(true, 1, 100*time.Millisecond)     // as after a restore
	f(false, 1, 5*time.Second)           // the source's leader is still loading
	f(false, wire.NoNode, 5*time.Second) // its only replica starts a little later
}

func TestTimelyTombstoneSurvivesAnOutage(t *testing.T) {
	r := newRig(t)
	r.produce(timeout("a", "taken", 1000))
	r.takeAll()
	r.Following = true
	r.Elect()
	r.produce(timeout("b", "untaken", 1000), timeout("c", "unpaid", 1000))
	r.produce(tombstone("a"))
	r.produce(tombstone("b"))
	r.Advance(time.Minute)
	r.Following = false
	r.Elect()
	for range 3 {
		r.wantAfter(maxIntakeSilence/2, 0)
		r.fetch()
	}
	r.wantAfter(5*time.Millisecond, 0, "unpaid")

	r.produce(timeout("d", "last", 0))
	r.takeAll()
	r.Elect() // and the delay topic does not respond
	r.wantAfter(urgentWithin+maxRetryPause, 0, "unpaid", "last")
}

func TestTimelyTombstoneSurvivesASeal(t *testing.T) {
	r := newRig(t)
	r.produce(timeout("a", "paid", 1000), timeout("b", "unpaid", 1000))
	r.takeAll()
	r.mirroring.Role = coord.MirrorSealed
	r.produce(tombstone("a"))
	r.fetch()
	r.Advance(time.Minute + tickInterval/2)
	r.mirroring.Role = coord.MirrorNone
	r.wantAfter(tickInterval, 0)
	r.takeAll()
	r.wantAfter(5*time.Millisecond, 0, "unpaid")
}

func TestRelativeDelaysCountFromAComingStep(t *testing.T) {
	r := newRig(t)
	r.lead = -1
	r.schedule(wire.CodeBusy, 0, wire.Record{}, 60_000)
	r.produce(timeout("a", "header", 60_000))
	r.fetch()
	r.Advance(time.Second)
	r.lead = 8 * time.Hour
	r.produce(timeout("b", "stamped by the new time", 60_000))
	r.topic.batches[1].Stamp(1, 0, r.now().Wall+r.lead.Milliseconds(), false)
	r.takeAll()
	r.add(0, "native", time.Minute)
	r.step, r.lead = r.lead, 0
	r.wantAfter(58*time.Second, 0)
	r.wantAfter(3*time.Second, 0, "header", "stamped by the new time", "native")
}
