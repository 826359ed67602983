package delay

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/shard/shardtest"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A rig is a coordinator with one shard, and targets that detect duplicates.
type rig struct {
	answersCatchUps bool // the delay topic responds to a request that waits for it, as after a failover

	*shardtest.Host
	t        testing.TB
	topic    fakeTopic
	c        *Coordinator
	step     time.Duration // of the wall clock
	lead     time.Duration // by which it is about to step; negative: unknown
	session  wire.DelaySession
	txn      wire.TxnProducer // its epoch serves as the transaction's number
	targets  [2]fakeTarget
	verify   func() // runs during a verification
	deleted  bool
	powerCut bool // takes what the next request appends, before that is repeated
	lost     int

	mirroring Mirroring
	user      string   // who schedules
	denied    []string // users
}

const eraseAfter = 20 * time.Second

type fakeTarget struct {
	records     []wire.Record // Offset holds the time of delivery
	last        wire.Batch
	refuse      error
	dropReplies bool
}

func newRig(t testing.TB) *rig { return newShardedRig(t, 1) }

func newShardedRig(t testing.TB, count int) *rig {
	r := &rig{Host: shardtest.New(count), t: t, verify: func() {}}
	r.topic.image = imageWithClaims(t, laterRoute)
	shards := r.Config()
	shards.Now = r.now
	r.c = NewCoordinator(Config{Shards: shards, Net: r, Topics: &r.topic, EraseAfter: eraseAfter, Authorize: r.authorize,
		Leader:     func(wire.PartitionID) (wire.NodeID, bool) { return 1, !r.deleted },
		Mirroring:  func(wire.PartitionID) Mirroring { return r.mirroring },
		DelayStart: func(accepted int64) (int64, bool) { return accepted + r.lead.Milliseconds(), r.lead >= 0 },
		Barrier:    func(done func(error)) { done(nil) },
		Verify: func(p wire.TxnProducer, _ int32, _ wire.TopicID, done func(int64, error)) {
			r.verify()
			done(int64(p.Epoch), nil)
		},
		Dropped: func(wire.PartitionID, int64) {}, Lost: func(wire.PartitionID, wire.Epoch) { r.lost++ }})
	r.c.Refresh()
	r.Settle()
	return r
}

func (r *rig) now() mem.Now {
	return mem.Now{Mono: r.Now().Mono, Wall: r.Now().Wall + r.step.Milliseconds()}
}

func (r *rig) Call(_ wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	if fetch, ok := req.(*wire.FetchRequest); ok {
		r.topic.respond = func() {
			resp.(*wire.FetchResponse).Partitions = []wire.FetchResult{r.topic.read(fetch.Partitions[0].Offset)}
			done(nil)
		}
		return
	}
	b := req.(*peer.ReleaseRequest).Batch
	t := &r.targets[b.Partition()]
	_, _, sequence := b.Producer()
	err := t.refuse
	switch {
	case err != nil, bytes.Equal(b, t.last):
	case t.last == nil && sequence != 0:
		err = wire.CodeUnknownProducer
	case t.last != nil && sequence != t.last.LastSequence()+1:
		r.t.Errorf("sequence %d follows %d", sequence, t.last.LastSequence())
	default:
		t.last = b
		err = b.Records(new(wire.Decoder), func(rec *wire.Record) error {
			t.records = append(t.records, wire.Record{Offset: wire.Offset(r.now().Wall), Time: rec.Time, Key: rec.Key, Value: rec.Value, Headers: slices.Clone(rec.Headers)})
			return nil
		})
	}
	if t.dropReplies {
		err = wire.CodeTimeout
	}
	done(err)
}

func (r *rig) expect(want wire.Code, call func(done func(error))) {
	r.t.Helper()
	if r.powerCut {
		r.powerCut = false
		r.Hold()
		call(func(error) {})
		r.Settle()
		r.Elect()
	}
	none := fmt.Errorf("no response")
	got := none
	call(func(err error) { got = err })
	if r.Settle(); got == none && r.answersCatchUps {
		r.takeAll()
	}
	if wire.CodeOf(got) != want {
		r.t.Fatalf("got %v, want %v", got, want)
	}
}

// schedule sends rec once for each delay in ms.
func (r *rig) schedule(want wire.Code, partition int32, rec wire.Record, delays ...int64) (ids []wire.DelayID) {
	r.t.Helper()
	return r.scheduleAll(want, partition, slices.Repeat([]wire.Record{rec}, len(delays)), delays)
}

func (r *rig) scheduleAll(want wire.Code, partition int32, records []wire.Record, delays []int64) (ids []wire.DelayID) {
	r.t.Helper()
	r.session.Sequence++
	s := Schedule{ScheduleRequest: &wire.ScheduleRequest{Session: r.session, Txn: r.txn}, MaxBatchBytes: 64 << 10}
	s.User = r.user
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: 2000, Partition: partition})
	for i, d := range delays {
		rec := records[i]
		builder.Add(rec.Time, rec.Key, rec.Value, rec.Headers)
		s.Times = append(s.Times, wire.DelayTime{Millis: d, Relative: true})
	}
	buf, _ := builder.Build()
	defer buf.Release()
	s.Batch = buf.B
	r.expect(want, func(done func(error)) {
		r.c.Schedule(s, func(resp wire.ScheduleResponse, err error) {
			ids = nil
			for i, when := range s.Times {
				ids = append(ids, wire.DelayID{Target: s.target(), Due: when.Due(resp.Now), Serial: resp.First + int64(i)})
			}
			done(err)
		})
	})
	return ids
}

func (r *rig) add(partition int32, value string, delay time.Duration) wire.DelayID {
	r.t.Helper()
	return r.schedule(wire.CodeOK, partition, wire.Record{Value: []byte(value)}, delay.Milliseconds())[0]
}

func (r *rig) cancel(id wire.DelayID, want wire.Code) {
	r.t.Helper()
	r.session.Sequence++
	r.expect(want, func(done func(error)) { r.c.Cancel(wire.CancelDelayRequest{Session: r.session, ID: id}, done) })
}

func (r *rig) wantAfter(d time.Duration, partition int, want ...string) {
	r.t.Helper()
	r.Advance(d)
	var got []string
	for _, rec := range r.targets[partition].records {
		got = append(got, string(rec.Value))
	}
	if !slices.Equal(got, want) {
		r.t.Fatalf("partition %d has %q, want %q", partition, got, want)
	}
}

// TestScatteredDelays checks time and order through merges, cancellations,
// compaction and failovers, and that pages stay few and nothing is left behind.
func TestScatteredDelays(t *testing.T) {
	r, rnd := newRig(t), rand.New(rand.NewPCG(1, 2))
	var want []wire.DelayID
	requests := map[wire.DelayID]int64{}
	for i := range int64(mergeWidth*mergeWidth + 300) {
		ids := r.schedule(wire.CodeOK, 0, wire.Record{Time: i, Value: make([]byte, 50)}, 10_000+rnd.Int64N(300)*100, 10_000+rnd.Int64N(300)*100)
		want, requests[ids[0]], requests[ids[1]] = append(want, ids...), i, i
		if k := rnd.IntN(len(want)); i%200 == 0 {
			r.cancel(want[k], wire.CodeOK)
			want = slices.Delete(want, k, k+1)
		}
	}
	if live := r.Compact(); live > finalTier*mergeWidth {
		t.Fatalf("%d records take %d pages", len(want), live)
	}
	slices.SortFunc(want, func(a, b wire.DelayID) int { return rank{a.Due, a.Serial}.compare(rank{b.Due, b.Serial}) })
	r.expect(wire.CodeOK, func(done func(error)) {
		r.c.List(wire.ListDelaysRequest{Limit: 100}, nil, func(l *wire.ListDelaysResponse, err error) {
			if !slices.EqualFunc(l.Records, want[:100], func(p wire.PendingRecord, id wire.DelayID) bool { return p.ID == id }) || l.Targets[0].Pending != int64(len(want)) {
				t.Errorf("listed %+v", l)
			}
			done(err)
		})
	})
	for range 6 {
		r.Elect()
		r.Advance(7 * time.Second)
		r.Compact()
	}
	if !slices.EqualFunc(r.targets[0].records, want, func(rec wire.Record, id wire.DelayID) bool {
		return rec.Time == requests[id] && id.Due <= int64(rec.Offset) && int64(rec.Offset) <= id.Due+2
	}) {
		t.Fatalf("%d records were delivered; want %d, in order and on time", len(r.targets[0].records), len(want))
	}
	r.Advance(wire.DelaySessionRetention + expiryInterval)
	if live := r.Compact(); live != 1 || r.c.Stats().Pending != 0 || r.c.cached.Load() != 0 {
		t.Fatalf("%d log records and %d cached bytes are left: %+v", live, r.c.cached.Load(), r.c.Stats())
	}
}

func TestRecordsSurviveExactly(t *testing.T) {
	r := newRig(t)
	want := []wire.Record{{Time: -5, Key: []byte{}}, {Value: []byte{}, Headers: []wire.Header{{Key: []byte{}}, {Key: []byte("h"), Value: []byte{}}}}, {Value: make([]byte, pageBytes+1)}}
	for _, rec := range want {
		r.schedule(wire.CodeOK, 0, rec, 5)
	}
	r.Elect()
	r.Advance(time.Second)
	for i, rec := range want {
		got := r.targets[0].records[i]
		if got.Offset, got.Headers = 0, append([]wire.Header(nil), got.Headers...); !reflect.DeepEqual(got, rec) {
			t.Errorf("record %d is %#v", i, got)
		}
	}
}

func TestFailuresRepeatNothing(t *testing.T) {
	r := newRig(t)
	a := r.add(0, "a", time.Second)
	r.Elect()
	if r.session.Sequence--; r.add(0, "a", time.Second) != a {
		t.Fatal("a retry got another id")
	}
	r.Hold()
	r.wantAfter(2*time.Second, 0) // the intent is not committed
	r.targets[0].dropReplies = true
	r.Elect()
	r.wantAfter(time.Second, 0, "a")
	r.cancel(a, wire.CodeUnknownDelay)

	r.add(0, "b", 0)
	r.add(1, "other", 0)
	r.Elect()
	r.wantAfter(time.Minute, 1, "other") // a failing target blocks only itself
	if s := r.c.Stats(); s.Pending != 2 || s.Overdue < time.Minute {
		t.Fatalf("%+v", s)
	}
	r.targets[0].dropReplies = false
	r.wantAfter(time.Second, 0, "a", "b")

	r.targets[0] = fakeTarget{} // it loses its log
	r.add(0, "c", 0)
	if r.wantAfter(time.Second, 0, "c"); r.lost != 1 {
		t.Fatalf("the loss was reported %d times", r.lost)
	}
}

func TestClockSteps(t *testing.T) {
	r := newRig(t)
	r.add(0, "year", wire.MaxDelay)
	r.add(0, "second", time.Second)
	r.step = -time.Hour
	r.add(0, "after the step", time.Second)
	r.wantAfter(time.Minute, 0, "after the step")
	r.step = wire.MaxDelay
	r.wantAfter(2*time.Second, 0, "after the step", "second", "year")
	r.step = 0
	r.add(0, "back", time.Second)
	r.wantAfter(2*time.Second, 0, "after the step", "second", "year", "back")
}

func TestTransactions(t *testing.T) {
	r := newRig(t)
	end := func(number int64, commit bool) {
		r.expect(wire.CodeOK, func(done func(error)) { r.c.EndTxn(0, 7, number, commit, done) })
	}
	r.txn = wire.TxnProducer{TxnID: "t", ID: 7, Epoch: 1}
	r.add(0, "aborted", 0)
	end(1, false)
	r.txn.Epoch++
	r.add(0, "now", 0)
	r.add(0, "later", time.Minute)
	end(1, false) // repeated
	r.Elect()
	r.wantAfter(time.Second, 0)
	end(2, true)
	r.wantAfter(10*time.Millisecond, 0, "now")
	r.Compact()
	r.Elect()
	r.wantAfter(time.Minute, 0, "now", "later")

	r.txn.Epoch++
	r.verify = func() { r.c.EndTxn(0, 7, 3, false, func(error) {}) }
	r.schedule(wire.CodeInvalidTxnState, 0, wire.Record{}, 0)
}

func TestRefusalsAndDeletion(t *testing.T) {
	r := newRig(t)
	for _, bad := range []int64{-1, wire.MaxDelay.Milliseconds() + 1, math.MaxInt64} {
		r.schedule(wire.CodeInvalidDelay, 0, wire.Record{}, 0, bad)
	}
	r.schedule(wire.CodeTooLarge, 0, wire.Record{Value: make([]byte, 64<<10)}, 0)
	id := r.add(0, "cancelled", time.Second)
	r.cancel(id, wire.CodeOK)
	r.session.Sequence--
	r.cancel(id, wire.CodeOK) // a retry
	r.cancel(id, wire.CodeUnknownDelay)
	r.wantAfter(time.Minute, 0)

	r.targets[0].refuse = wire.CodeDiskFull
	r.add(0, "blocked", 0)
	r.add(0, "distant", time.Hour)
	r.Advance(time.Second)
	r.deleted = true
	r.Advance(2 * time.Second)
	if live := r.Compact(); live != 1 || r.c.Stats().Pending != 0 { // the session
		t.Fatalf("%d log records outlive the topic: %+v", live, r.c.Stats())
	}
}

// A cancellation or a merge replaces the page from which an open intent was taken.
func TestIntentOutlivesItsPages(t *testing.T) {
	for _, merges := range []int{0, mergeWidth} {
		r, rec := newRig(t), wire.Record{Value: []byte("v")}
		ids := r.schedule(wire.CodeOK, 0, rec, 10, 10, 60_000, 60_000)
		r.schedule(wire.CodeOK, 0, rec, 10)
		r.targets[0].dropReplies = true
		r.Advance(time.Second)
		r.Elect()
		for range merges {
			r.schedule(wire.CodeOK, 0, rec, 60_000)
		}
		r.session.Sequence++
		r.expect(wire.CodeOK, func(done func(error)) { r.c.Cancel(wire.CancelDelayRequest{Session: r.session, ID: ids[3]}, done) })
		r.Compact()
		r.Elect()
		r.targets[0].dropReplies = false
		r.Advance(2 * time.Minute)
		// The records of the target and the session stay.
		if got, live := len(r.targets[0].records), r.Compact(); got != 4+merges || live != 2 || r.c.Stats().Pending != 0 {
			t.Errorf("%d of %d records delivered, %d keys left, %+v", got, 4+merges, live, r.c.Stats())
		}
	}
}
