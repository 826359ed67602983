package txn

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/shard/shardtest"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var a, b = wire.PartitionID{Topic: 2000, Partition: 1}, wire.PartitionID{Topic: 2001, Partition: 2}

// A rig is a coordinator whose partition n is led by broker n.
type rig struct {
	*shardtest.Host
	t           *testing.T
	c           *Coordinator
	markers     map[wire.PartitionID][]wire.Marker
	down        wire.NodeID
	onlyMarkers bool // fail on that broker
	deleted     wire.TopicID
	loss        wire.Epoch // of the shards
	losses      map[wire.PartitionID]wire.Epoch
	epoch       wire.Epoch // of every leader
	flushes     []peer.LedPartition
	lagging     bool // the topic only seems deleted, until a barrier
}

func newRig(t *testing.T) *rig {
	r := &rig{Host: shardtest.New(2), t: t, markers: map[wire.PartitionID][]wire.Marker{}}
	r.c = NewCoordinator(Config{Shards: r.Config(), Net: r, TimedOut: func(string, time.Duration) {},
		Leader: func(id wire.PartitionID) (wire.NodeID, bool) { return wire.NodeID(id.Partition), id.Topic != r.deleted },
		LossEpoch: func(id wire.PartitionID) wire.Epoch {
			if internal(id) {
				return r.loss
			}
			return r.losses[id]
		},
		LeaderEpoch: func(wire.PartitionID) wire.Epoch { return r.epoch },
		DelayTarget: func(id wire.TopicID) wire.TopicID { return id },
		Rewinds:     func() int64 { return 0 },
		Rewound:     func([]wire.PartitionID, int64) bool { return false },
		Barrier: func(done func(error)) {
			if r.lagging {
				r.deleted = 0
			}
			done(nil)
		}})
	r.c.Refresh()
	r.Settle()
	return r
}

func (r *rig) Call(to wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	if to == r.down && (!r.onlyMarkers || req.API() == peer.APIWriteMarkers) {
		done(wire.CodeTimeout)
		return
	}
	if flush, ok := req.(*peer.FlushTxnRequest); ok {
		r.flushes = append(r.flushes, flush.Partitions...)
		resp.(*peer.FlushTxnResponse).Done = flush.Partitions
		done(nil)
		return
	}
	m := req.(*peer.WriteMarkersRequest)
	for _, id := range m.Partitions {
		r.markers[id] = append(r.markers[id], m.Marker)
	}
	resp.(*peer.WriteMarkersResponse).Done = m.Partitions
	done(nil)
}

const (
	ok         = wire.CodeOK
	unanswered = wire.Code(9999)
)

func ask[T any](r *rig, want wire.Code, call func(done func(T, error))) (result T) {
	r.t.Helper()
	got := unanswered
	call(func(v T, err error) { result, got = v, wire.CodeOf(err) })
	if r.Settle(); got != want {
		r.t.Fatalf("got %v, want %v", got, want)
	}
	return result
}

func (r *rig) init(p Producer, want wire.Code) Producer {
	r.t.Helper()
	return ask(r, want, func(done func(Producer, error)) { r.c.Init(p, time.Minute, done) })
}

func (r *rig) claim(protocol Protocol) Producer {
	r.t.Helper()
	return r.init(Producer{TxnID: "t", ID: wire.NoProducer, Protocol: protocol}, ok)
}

func (r *rig) add(p Producer, want wire.Code, ids ...wire.PartitionID) int64 {
	r.t.Helper()
	return ask(r, want, func(done func(int64, error)) { r.c.Add(p, ids, done) })
}

func (r *rig) end(p Producer, commit bool, want wire.Code) Producer {
	r.t.Helper()
	return ask(r, want, func(done func(Producer, error)) { r.c.End(p, commit, done) })
}

func (r *rig) wantOutcomes(id wire.PartitionID, want ...bool) {
	r.t.Helper()
	if !slices.EqualFunc(r.markers[id], want, func(m wire.Marker, commit bool) bool { return m.Commit == commit }) {
		r.t.Fatalf("%v got the markers %+v, want commits %v", id, r.markers[id], want)
	}
}

func TestDelayedRequestsMissTheNextTransaction(t *testing.T) {
	r := newRig(t)
	first := r.claim(V2)
	r.add(first, ok, a)
	second := r.end(first, false, ok)
	r.add(second, ok, b)
	r.add(first, wire.CodeInvalidTxnState, a)
	r.end(first, true, wire.CodeInvalidTxnState)
	if again := r.end(first, false, ok); again != second {
		t.Fatalf("a retry got %+v, want %+v", again, second)
	}
	third := r.end(second, true, ok)
	r.end(third, true, wire.CodeInvalidTxnState)
	r.end(third, false, ok) // before its first write arrives
	r.add(third, wire.CodeInvalidTxnState, a)
	r.wantOutcomes(a, false)
	r.wantOutcomes(b, true)
}

func TestFencing(t *testing.T) {
	r := newRig(t)
	first := r.claim(V2)
	r.add(first, ok, a)
	old := r.end(first, true, ok)
	r.add(old, ok, a)
	claim := Producer{TxnID: "t", ID: wire.NoProducer, Protocol: V2, Instance: wire.UUID{1}}
	current := r.init(claim, ok)
	r.wantOutcomes(a, true, false)
	r.add(old, wire.CodeFencedProducer, a)
	r.end(old, true, wire.CodeFencedProducer)
	r.end(old, false, wire.CodeFencedProducer)
	r.init(old, wire.CodeFencedProducer)
	if next := r.end(first, true, ok); next != first {
		t.Fatalf("a fenced producer's retry learned the identity %+v", next)
	}
	if again := r.init(claim, ok); again != current {
		t.Fatalf("a retried claim got %+v, want %+v", again, current)
	}
}

func TestFailoverAtEachStep(t *testing.T) {
	r := newRig(t)
	p := r.claim(V2)
	r.add(p, ok, a, b)
	r.Hold()
	r.end(p, false, unanswered)
	r.Elect() // the decision is lost, and no partition has heard of it
	r.Advance(time.Second)
	r.wantOutcomes(a)

	r.down, r.onlyMarkers = 2, true
	next := r.end(p, true, ok)
	r.add(next, unanswered, a) // until the markers are written
	r.Compact()
	r.Elect()
	r.down = 0
	r.Advance(time.Second)
	r.wantOutcomes(a, true, true)
	r.wantOutcomes(b, true)

	r.Elect()
	r.wantOutcomes(b, true)
	if r.end(p, true, ok) != next || r.add(next, ok, a) != 2 {
		t.Fatal("the successor does not continue with the second transaction")
	}
}

func TestExpectedPartitions(t *testing.T) {
	r := newRig(t)
	p := r.claim(V2)
	r.add(p, ok, a, b)
	p = r.end(p, true, ok)
	r.add(p, ok, a)
	r.Hold()
	r.add(p, ok, b) // without a write, and yet the successor knows
	r.Elect()
	p = r.end(p, true, ok)
	r.wantOutcomes(b, true, true)

	r.add(p, ok, a)
	r.end(p, true, ok)
	r.wantOutcomes(b, true, true)
}

func TestExpectedPartitionsOfEarlierTransactions(t *testing.T) {
	r := newRig(t)
	sibling := wire.PartitionID{Topic: a.Topic, Partition: a.Partition + 7}
	p := r.claim(V2)
	for _, id := range []wire.PartitionID{sibling, a} {
		r.add(p, ok, id)
		p = r.end(p, true, ok)
	}
	r.add(p, ok, a)
	r.Hold()
	r.add(p, ok, sibling) // without a write
	r.Elect()
	r.end(p, true, ok)
	r.wantOutcomes(sibling, true, true)
}

func TestExpectForgetsOtherTopicsAndStaysSmall(t *testing.T) {
	var expected []wire.PartitionID
	for n := range int32(200) {
		used := wire.PartitionID{Topic: wire.FirstUserTopic + wire.TopicID(n/90), Partition: n}
		expected = expect([]wire.PartitionID{used}, expected)
		if len(expected) > maxGuessed || expected[0].Topic != used.Topic || !slices.Contains(expected, used) {
			t.Fatalf("after %v, it expects %v", used, expected)
		}
	}
}

func TestTimeoutAndExpiry(t *testing.T) {
	r := newRig(t)
	p := r.claim(V2)
	r.add(p, ok, a)
	r.Advance(59 * time.Second)
	r.Elect()
	if s := r.c.Stats(r.Now()); s.Active != 1 || s.Oldest != 59*time.Second {
		t.Fatalf("after a failover: %+v", s)
	}
	r.Advance(1100 * time.Millisecond)
	r.wantOutcomes(a, false)
	r.add(p, wire.CodeTxnAborted, b)
	r.end(p, true, wire.CodeTxnAborted)
	p = r.end(p, false, ok)

	r.Advance(IDRetention + expiryInterval)
	r.add(p, wire.CodeUnknownTxn, a)
	if live, s := r.Compact(), r.c.Stats(r.Now()); live != 0 || s != (Stats{Aborts: 1, Timeouts: 1}) {
		t.Fatalf("%d records are left, and %+v", live, s)
	}
	if r.init(p, ok).ID == p.ID {
		t.Fatal("the producer id was given out twice")
	}
}

func TestChurnOfIDsLevelsOff(t *testing.T) {
	r := newRig(t)
	const perPeriod = 7
	for n := range 10 * perPeriod {
		p := r.init(Producer{TxnID: fmt.Sprint(n), ID: wire.NoProducer, Protocol: V2}, ok)
		r.add(p, ok, a)
		if n%3 > 0 { // the others time out
			r.end(p, n%3 == 1, ok)
		}
		r.Advance(IDRetention / perPeriod)
		if live, want := r.Compact(), min(n+1, perPeriod); live != want {
			t.Fatalf("after %d ids, %d are stored, want %d", n+1, live, want)
		}
	}
}

func TestVersion1(t *testing.T) {
	r := newRig(t)
	p := r.claim(V1)
	verify := func(id wire.PartitionID, want wire.Code) {
		t.Helper()
		ask(r, want, func(done func(peer.JoinTxnResponse, error)) {
			r.c.Join(peer.JoinTxnRequest{Producer: p.Wire(), Partition: id, VerifyOnly: true}, done)
		})
	}
	r.end(p, true, wire.CodeInvalidTxnState)
	r.add(p, ok, a)
	verify(a, ok)
	verify(b, wire.CodeInvalidTxnState)
	if first, retry := r.end(p, true, ok), r.end(p, true, ok); first != p || retry != p || r.markers[a][0].Epoch != p.Epoch {
		t.Fatal("a commit changed the epoch")
	}
	r.end(p, false, wire.CodeInvalidTxnState)
	verify(a, wire.CodeInvalidTxnState)

	r.add(p, ok, a)
	bumped := r.init(p, ok)
	if bumped.Epoch != p.Epoch+1 || r.init(p, ok) != bumped {
		t.Fatalf("%+v became %+v, and must stay so on a retry", p, bumped)
	}
	r.wantOutcomes(a, true, false)
}

func TestEpochExhaustion(t *testing.T) {
	r := newRig(t)
	p := r.claim(V2)
	p.Epoch = wire.MarkerEpoch - 1
	r.c.shards.Do("t", func(m *machine) { m.byName["t"].current.epoch = p.Epoch }, nil)
	r.add(p, ok, a)
	next := r.end(p, true, ok)
	r.Elect()
	if m := r.markers[a][0]; m.Producer != p.ID || m.Epoch != wire.MarkerEpoch || next.ID == p.ID || next.Epoch != 0 || r.end(p, true, ok) != next {
		t.Fatalf("%+v ended with %+v and became %+v", p, m, next)
	}
}

func TestMissingTopic(t *testing.T) {
	for _, lagging := range []bool{false, true} {
		r := newRig(t)
		p := r.claim(V2)
		r.add(p, ok, a, b)
		r.deleted, r.lagging = a.Topic, lagging
		p = r.end(p, true, ok)
		r.Advance(time.Second)
		r.add(p, ok, b)
		if marked := len(r.markers[a]) > 0; marked != lagging {
			t.Errorf("metadata lags: %v, but the topic got a marker: %v", lagging, marked)
		}
	}
}

func TestResolve(t *testing.T) {
	r := newRig(t)
	p := r.claim(V2)
	for _, commit := range []bool{true, false} {
		r.add(p, ok, a)
		p = r.end(p, commit, ok)
	}
	r.add(p, ok, a)
	for epoch, want := range []wire.TxnState{wire.TxnCommitted, wire.TxnAborted, wire.TxnOpen, wire.TxnEmpty} {
		q := peer.ResolveTxnRequest{Producer: p.ID, Epoch: int16(epoch), Partition: a}
		if got := ask(r, ok, func(done func(peer.ResolveTxnResponse, error)) { r.c.Resolve(q, done) }).State; got != want {
			t.Errorf("epoch %d is %v, want %v", epoch, got, want)
		}
	}
}

func TestLimitsChangeNothing(t *testing.T) {
	r := newRig(t)
	p := r.claim(V2)
	r.add(p, ok, a)
	for _, id := range []string{"", "\x00", "\xff", strings.Repeat("x", wire.MaxTxnID+1)} {
		r.init(Producer{TxnID: id}, wire.CodeInvalidName)
	}
	for _, timeout := range []time.Duration{0, DefaultMaxTimeout + 1} {
		ask(r, wire.CodeInvalidTxnTimeout, func(done func(Producer, error)) { r.c.Init(p, timeout, done) })
	}
	var many []wire.PartitionID
	for n := range int32(MaxPartitions) {
		many = append(many, wire.PartitionID{Topic: b.Topic, Partition: n})
	}
	r.add(p, wire.CodeTxnLimit, many...)
	r.end(p, true, ok)
	r.wantOutcomes(a, true)
	r.wantOutcomes(b)
}

func TestResolveVersion1AfterLoss(t *testing.T) {
	r := newRig(t)
	p := r.claim(V1)
	run := func(commit bool, id wire.PartitionID) {
		r.add(p, ok, id)
		r.end(p, commit, ok)
	}
	f := func(id wire.PartitionID, previous int64, want wire.TxnState, number int64) {
		t.Helper()
		q := peer.ResolveTxnRequest{Producer: p.ID, Epoch: p.Epoch, Previous: previous, Partition: id, AfterLoss: true}
		if got := ask(r, ok, func(done func(peer.ResolveTxnResponse, error)) { r.c.Resolve(q, done) }); got.State != want || got.Number != number {
			t.Fatalf("after marker %d: %+v, want %v with number %d", previous, got, want, number)
		}
	}
	run(true, a)
	run(true, b)
	run(false, a)
	run(true, a)
	r.add(p, ok, a, b)
	r.Compact()
	r.Elect()
	f(a, 1, wire.TxnAborted, 3)
	f(a, 3, wire.TxnCommitted, 4)
	f(a, 4, wire.TxnOpen, 5)
	f(b, 2, wire.TxnOpen, 0)
	for range historyLength {
		run(true, a)
	}
	f(b, 4, wire.TxnCommitted, 5)
	r.add(p, ok, b)
	f(b, 2, wire.TxnEmpty, 0)
	r.end(p, true, wire.CodeTxnAborted) // the records might have been its own
}

func TestProtocolFollowsTheRequests(t *testing.T) {
	r := newRig(t)
	as := func(protocol Protocol, p Producer) Producer {
		p.Protocol = protocol
		return p
	}
	f := func(p Producer, opens, ends Protocol, raise int16) Producer {
		t.Helper()
		r.add(as(opens, p), ok, a)
		r.add(as(V2, p), ok, b) // Java flushes its last V1 transaction in the new version
		r.Elect()
		next := r.end(as(ends, p), true, ok)
		if again := r.end(as(ends, p), true, ok); next.Epoch != p.Epoch+raise || again.Epoch != next.Epoch {
			t.Fatalf("epoch %d became %d, and %d at a retry", p.Epoch, next.Epoch, again.Epoch)
		}
		return next
	}
	p := f(r.claim(Undeclared), V1, V1, 0)
	p = f(r.init(as(Undeclared, p), ok), V2, V2, 1)
	p = f(p, V2, V1, 0)
	next := f(p, V1, V2, 1)
	if got := r.init(as(Undeclared, p), ok); got != next {
		t.Fatalf("a producer that missed its new epoch got %+v, want %+v", got, next)
	}
	if got := r.claim(Undeclared); got.Protocol != V2 {
		t.Fatal("a restart made the coordinator forget how to identify earlier transactions")
	}
	r.init(as(Undeclared, next), wire.CodeFencedProducer)
}

func TestVersion2CommitCoversNoEarlierTransactionOfItsEpoch(t *testing.T) {
	r := newRig(t)
	p := r.claim(V1)
	r.add(p, ok, a)
	r.end(p, false, ok)
	r.add(p, ok, b)
	p.Protocol = V2
	next := r.end(p, true, ok)
	f := func(id wire.PartitionID, previous int64, want wire.TxnState) {
		t.Helper()
		q := peer.ResolveTxnRequest{Producer: p.ID, Epoch: p.Epoch, Partition: id, Previous: previous, AfterLoss: true}
		if got := ask(r, ok, func(done func(peer.ResolveTxnResponse, error)) { r.c.Resolve(q, done) }); got.State != want {
			t.Errorf("unmarked records after transaction %d are %v, want %v", previous, got.State, want)
		}
	}
	r.Elect()
	f(a, 0, wire.TxnAborted)
	f(b, 1, wire.TxnCommitted)
	r.add(next, ok, b)
	r.end(next, true, ok)
	f(a, 0, wire.TxnAborted)
}
