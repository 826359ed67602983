package delay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// roundTrip is how long a request to the leader of a streamRig's delay topic takes.
const roundTrip = 5 * time.Millisecond

const halfAnHour = 30 * 60_000

// A streamRig has a delay topic whose leader serves long polls and deferrals.
type streamRig struct {
	*rig
	calls  []func() (responded bool)
	start  wire.Offset // of the delay topic
	down   bool        // its leader fails every call
	silent bool        // or responds to none
	old    bool        // or knows no deferrals
	orders int

	epoch   wire.Epoch
	unready bool // its high watermark stays at the reader's position

	segmentEnd    wire.Offset // no read goes across it
	singleBatches bool        // each read returns one batch

	requests, trims, appends int
}

func newStreamRig(t testing.TB) *streamRig {
	r := &streamRig{rig: newRig(t)}
	r.c.config.Net, r.topic.followers = r, 2
	r.produce(timeout("first", "first", halfAnHour))
	r.routesChanged()
	return r
}

func (r *streamRig) routesChanged() { r.c.RoutesChanged(0, func(error) {}) }

func (r *streamRig) read(from wire.Offset) []wire.FetchResult {
	result := wire.FetchResult{Epoch: r.epoch, LogStart: r.start, Stable: r.topic.end, Committed: r.topic.end, End: r.topic.end}
	if r.unready {
		result.Stable, result.Committed = from, from
		return []wire.FetchResult{result}
	}
	first, _ := slices.BinarySearchFunc(r.topic.batches, from, func(b wire.Batch, o wire.Offset) int { return int(b.NextOffset() - 1 - o) })
	for _, b := range r.topic.batches[first:] {
		result.Data = append(result.Data, b...)
		if b.NextOffset() == r.segmentEnd || r.singleBatches {
			break
		}
	}
	return []wire.FetchResult{result}
}

func (r *streamRig) Call(node wire.NodeID, ch peernet.Channel, req, resp wire.Message, done func(error)) {
	var serve func() (responds bool, _ error)
	sent := r.Now().Mono
	expired := func(millis uint32) bool { return r.Now().Mono-sent >= time.Duration(millis)*time.Millisecond }
	switch req := req.(type) {
	case *wire.FetchRequest:
		serve = func() (bool, error) {
			from := req.Partitions[0].Offset
			if req.Replica != wire.NoNode && from > r.start {
				r.start = from
				r.trims++
			}
			resp.(*wire.FetchResponse).Partitions = r.read(from)
			return from < r.topic.end && !r.unready || expired(req.MaxWaitMillis), nil
		}
	case *peer.AwaitDelaysRequest:
		scan := r.c.NewScan(req)
		serve = func() (bool, error) {
			if r.old {
				return true, wire.CodeUnsupportedVersion
			}
			from := scan.Positions[0].Offset
			if from == r.topic.end && !expired(req.MaxWaitMillis) {
				return false, nil
			}
			more, err := scan.Add(r.read(from))
			*resp.(*peer.AwaitDelaysResponse) = scan.Response
			return !more || expired(req.MaxWaitMillis), err
		}
	default:
		r.rig.Call(node, ch, req, resp, done)
		return
	}
	r.requests++
	r.calls = append(r.calls, func() bool {
		responds, err := r.down, error(wire.CodeNotLeader)
		if !r.down && !r.silent {
			responds, err = serve()
		}
		if responds {
			done(err)
		}
		return responds
	})
}

func (r *streamRig) run(d time.Duration) {
	for range d / roundTrip {
		calls, before := r.calls, r.AppendedBytes
		r.calls = nil
		r.calls = slices.Concat(slices.DeleteFunc(calls, func(call func() bool) bool { return call() }), r.calls)
		r.Advance(roundTrip)
		if r.AppendedBytes > before {
			r.appends++
		}
	}
}

// stream sets a time-out and cancels an earlier one, perSecond times a second.
func (r *streamRig) stream(d time.Duration, perSecond int) {
	const pause = 20 * time.Millisecond
	for range d / pause {
		var records []wire.Record
		for range perSecond / int(time.Second/pause) {
			r.orders++
			records = append(records, timeout(fmt.Sprint(r.orders), "order", halfAnHour), tombstone(fmt.Sprint(r.orders-10)))
		}
		r.produce(records...)
		r.run(pause)
	}
}

// untilDeferred streams until a deferral has just begun.
func (r *streamRig) untilDeferred() {
	r.t.Helper()
	deferral := func() (req *peer.AwaitDelaysRequest) {
		r.inspect(func(m *machine) { req = m.intakes.stream(1).deferral })
		return req
	}
	old := deferral()
	for range 2 * batchWait / (20 * time.Millisecond) {
		r.stream(20*time.Millisecond, 50)
		if req := deferral(); req != nil && req != old {
			return
		}
	}
	r.t.Fatalf("no deferral begins")
}

// streamUntil streams until a time by the wall clock.
func (r *streamRig) streamUntil(wall int64) {
	r.stream(time.Duration(wall-r.now().Wall)*time.Millisecond, 50)
}

func TestDistantRecordsAreTakenInBatches(t *testing.T) {
	f := func(perSecond int, old bool, d time.Duration, maxRequests, maxAppends, maxTrims int) {
		t.Helper()
		r := newStreamRig(t)
		r.old = old
		r.stream(2*batchAfter, perSecond)
		r.requests, r.appends, r.trims = 0, 0, 0
		r.stream(d, perSecond)
		t.Logf("%d orders a second for %v, old leader %v: %d requests, %d appends, %d trims", perSecond, d, old, r.requests, r.appends, r.trims)
		if r.requests > maxRequests || r.appends > maxAppends || r.trims > maxTrims {
			t.Errorf("want at most %d, %d and %d", maxRequests, maxAppends, maxTrims)
		}
		r.run(4 * batchWait)
		if s := r.c.Stats(); s.Pending != 11 || s.Scheduled != int64(r.orders)+1 || r.start != r.topic.end {
			t.Errorf("after %d orders: %+v, and %d records are not trimmed", r.orders, s, r.topic.end-r.start)
		}
		r.requests = 0
		r.run(time.Minute)
		if r.requests > int(time.Minute/restingWait) {
			t.Errorf("%d requests in an idle minute", r.requests)
		}
	}
	f(50, false, time.Minute, 24, 13, 3)
	f(2000, false, 10*time.Second, 52, 26, 1) // the tombstones fill the batches
	f(50, true, time.Minute, 3200, 3000, 30)  // each write is taken at once
}

// The deletion of a delay topic and the seal of its target send such a request first.
func TestCancellationWithoutKeysTakesEveryRecord(t *testing.T) {
	f := func(name string, prepare func(*streamRig)) {
		t.Helper()
		r := newStreamRig(t)
		prepare(r)
		r.produce(timeout("last", "order", halfAnHour))
		taken := int64(-1)
		r.c.CancelInShard(&peer.CancelInShardRequest{Topic: 2000}, func(peer.CancelInShardResponse, error) { taken = r.c.scheduled.Load() })
		r.run(maxIntakeSilence)
		if want := int64(r.orders + 2); taken != want {
			t.Errorf("%s: %d of %d records were taken before the response", name, taken, want)
		}
	}
	f("idle", func(r *streamRig) { r.run(time.Minute) })
	f("taken at once", func(r *streamRig) { r.stream(batchAfter/2, 50) })
	f("deferred", (*streamRig).untilDeferred)
}

func TestCancellationWithoutKeysAsksForMoreWhileRecordsRemain(t *testing.T) {
	f := func(name string, prepare func(*streamRig)) {
		t.Helper()
		r := newStreamRig(t)
		prepare(r)
		more := false
		r.c.CancelInShard(&peer.CancelInShardRequest{Topic: 2000}, func(resp peer.CancelInShardResponse, err error) { more = resp.More && err == nil })
		r.run(2 * maxIntakeSilence)
		if !more {
			t.Errorf("%s: the response does not ask for another request", name)
		}
	}
	f("the only replica is down", func(r *streamRig) {
		r.topic.followers, r.down = 0, true
	})
	f("a backlog", func(r *streamRig) {
		r.singleBatches = true
		for n := range 3 * maxIntakeSilence / roundTrip {
			r.produce(timeout(fmt.Sprint(n), "order", halfAnHour))
		}
	})
}

func TestBatchingDelaysNoRecord(t *testing.T) {
	for _, delay := range []int64{0, 100, 4000, urgentWithin.Milliseconds(), 36_000} {
		r := newStreamRig(t)
		r.untilDeferred()
		due := r.now().Wall + 1 + delay
		r.produce(timeout("k", "due", delay))
		r.streamUntil(due + 100)
		r.wantAfter(0, 0, "due")
		limit := int64(2)
		if delay == 0 { // the end of the deferral, and a fetch
			limit = 2 * roundTrip.Milliseconds()
		}
		if late := int64(r.targets[0].records[0].Offset) - due; late > limit {
			t.Errorf("a delay of %d ms ended %d ms late", delay, late)
		}
	}
}

func TestUndeliverableRecordEndsADeferral(t *testing.T) {
	r := newStreamRig(t)
	r.untilDeferred()
	r.produce(wire.Record{Value: []byte("no header")})
	r.run(3 * roundTrip)
	r.wantAfter(0, 1, "no header")
}

// newPaidRig has two records that are due at the same time, of which the test will cancel "paid".
func newPaidRig(t *testing.T) (r *streamRig, due int64) {
	r = newStreamRig(t)
	r.produce(timeout("paid", "paid", 90_000), timeout("unpaid", "unpaid", 90_000))
	return r, r.now().Wall + 1 + 90_000
}

func TestBatchingDelaysNoTombstoneThatMatters(t *testing.T) {
	// The tombstone is written lead before the due time, and the fault follows two round trips later.
	f := func(lead time.Duration, fault func(r *streamRig)) {
		t.Helper()
		r, due := newPaidRig(t)
		r.streamUntil(due - lead.Milliseconds())
		r.inspect(func(m *machine) {
			if m.intakes.stream(1).deferral == nil {
				t.Errorf("no deferral is in force %v before the due time", lead)
			}
		})
		r.produce(tombstone("paid"))
		r.run(2 * roundTrip)
		fault(r)
		r.run(time.Duration(due-r.now().Wall)*time.Millisecond + 2*roundTrip)
		r.wantAfter(0, 0, "unpaid")
	}
	outage := func(d time.Duration) func(*streamRig) {
		return func(r *streamRig) {
			r.down = true
			r.routesChanged()
			r.run(d)
			r.down = false
		}
	}
	f(20*time.Millisecond, func(*streamRig) {})
	f(time.Second, func(*streamRig) {})
	f(time.Second, func(r *streamRig) { r.Elect() })
	f(time.Second, func(r *streamRig) { r.down = true })
	f(time.Second, func(r *streamRig) { r.silent = true })
	f(urgentWithin, func(r *streamRig) { r.down = true })
	f(40*time.Second, func(r *streamRig) { r.Elect() })
	f(40*time.Second, outage(urgentWithin))
}

func TestClockStepEndsADeferral(t *testing.T) {
	r, _ := newPaidRig(t)
	r.untilDeferred()
	r.produce(tombstone("paid"), timeout("new", "postponed", 100_000))
	r.run(2 * roundTrip)
	r.step = 2 * time.Minute
	r.run(tickInterval + 2*roundTrip)
	r.wantAfter(0, 0, "unpaid", "postponed")
}

func TestTooManyDueKeysPreventDeferrals(t *testing.T) {
	r := newStreamRig(t)
	var records []wire.Record
	for i := range maxUrgentKeys + 1 {
		records = append(records, timeout(fmt.Sprint("due", i), "", 20_000))
	}
	r.produce(records...)
	r.stream(3*batchAfter, 50)
	r.produce(tombstone("first"))
	before := r.c.Stats().Cancelled
	r.run(roundTrip)
	if r.c.Stats().Cancelled == before {
		t.Error("the tombstone was not taken at once")
	}
}

func TestRequestsSeePostponedRecords(t *testing.T) {
	r := newStreamRig(t)
	await := func(d time.Duration, want wire.Code, call func(done func(error))) {
		t.Helper()
		got := fmt.Errorf("no response")
		call(func(err error) { got = err })
		r.run(d)
		if wire.CodeOf(got) != want {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
	var id wire.DelayID
	search := func(done func(error)) {
		r.c.List(wire.ListDelaysRequest{Topic: 2000, Search: &wire.Filter{Key: []byte("a")}}, nil, func(resp *wire.ListDelaysResponse, err error) {
			if err == nil && len(resp.Matches) == 1 {
				id = resp.Matches[0].ID
			}
			done(err)
		})
	}
	r.untilDeferred()
	r.produce(timeout("a", "a", halfAnHour))
	await(2*roundTrip, wire.CodeOK, search)
	if id == (wire.DelayID{}) {
		t.Fatal("the look-up missed the record")
	}

	r.produce(tombstone("a"))
	await(2*roundTrip, wire.CodeUnknownDelay, func(done func(error)) { r.c.Cancel(wire.CancelDelayRequest{ID: id}, done) })

	r.produce(timeout("b", "b", halfAnHour))
	await(2*roundTrip, wire.CodeOK, func(done func(error)) {
		r.c.CancelInShard(r.firstAttempt("b"), func(resp peer.CancelInShardResponse, err error) {
			if resp.Cancelled != 1 {
				t.Errorf("cancelled %d records", resp.Cancelled)
			}
			done(err)
		})
	})

	r.requests = 0
	await(roundTrip, wire.CodeOK, func(done func(error)) {
		r.c.List(wire.ListDelaysRequest{Topic: 2001}, nil, func(_ *wire.ListDelaysResponse, err error) { done(err) })
	})
	if r.requests > 0 {
		t.Errorf("a list of another topic took %d requests", r.requests)
	}

	r.silent = true
	await(maxIntakeSilence+roundTrip, wire.CodeOK, search)
	await(roundTrip, wire.CodeCoordinatorUnavailable, func(done func(error)) {
		search(done)
		r.Settle()
		r.Elect()
	})
}

// cancelAll cancels a key as a client does, and calls meanwhile once the first request is on its way.
func (r *streamRig) cancelAll(key string, meanwhile func()) (cancelled int64, took time.Duration) {
	r.t.Helper()
	began, finished := r.Now().Mono, false
	var send func()
	send = func() {
		r.c.CancelInShard(r.firstAttempt(key), func(resp peer.CancelInShardResponse, err error) {
			if err != nil {
				r.t.Errorf("cancel: %v", err)
			}
			cancelled, finished = cancelled+resp.Cancelled, !resp.More
			if resp.More {
				send()
			}
		})
	}
	send()
	meanwhile()
	for !finished && r.Now().Mono-began < 2*urgentWithin {
		r.run(roundTrip)
	}
	return cancelled, r.Now().Mono - began
}

func TestCancellationFindsPostponedRecordsAfterAFault(t *testing.T) {
	f := func(name string, fault func(*streamRig), outage time.Duration, want int64, limit time.Duration) {
		t.Run(name, func(t *testing.T) {
			r := newStreamRig(t)
			r.untilDeferred()
			r.stream(time.Second, 50)
			r.produce(timeout("k", "k", halfAnHour))
			r.run(2 * time.Second)
			fault(r)
			got, took := r.cancelAll("k", func() {
				r.Settle()
				r.run(outage)
				r.down, r.silent = false, false
			})
			if got != want || took > limit {
				t.Errorf("cancelled %d records in %v, want %d within %v", got, took, want, limit)
			}
		})
	}
	crash := func(r *streamRig) { r.down = true; r.run(3 * roundTrip) }
	f("shard fails over", func(r *streamRig) { r.Elect() }, 0, 1, 2*roundTrip)
	f("source crashes", crash, 5*time.Second, 1, 6*time.Second)
	f("source freezes", func(r *streamRig) { r.silent = true }, 5*time.Second, 1, 6*time.Second)
	f("both crash", func(r *streamRig) { r.down = true; r.Elect() }, 5*time.Second, 1, 6*time.Second)
	f("batch spans segments", func(r *streamRig) { r.segmentEnd = r.topic.end - 1 }, 0, 1, 4*roundTrip)
}

func TestCancellationFailsWhileRecordsAreStranded(t *testing.T) {
	f := func(followers int, want wire.Code) {
		t.Helper()
		r := newStreamRig(t)
		r.topic.followers = followers
		r.stream(3*batchAfter, 50)
		r.down = true
		r.Elect()
		r.run(urgentWithin + time.Second)
		got := fmt.Errorf("no response")
		r.c.CancelInShard(r.firstAttempt("first"), func(_ peer.CancelInShardResponse, err error) { got = err })
		r.run(maxIntakeSilence + roundTrip)
		if cancelled, _ := r.cancelAll("first", func() { r.down = false }); wire.CodeOf(got) != want || cancelled != 0 {
			t.Errorf("got %v, want %v; the request left %d records that it could reach", got, want, cancelled)
		}
	}
	f(2, wire.CodeOffline)
	f(0, wire.CodeOK) // nothing was postponed
}

func TestLastReplicaInSyncHoldsNothingBack(t *testing.T) {
	// The source fails for good, soon after it has taken a record and a tombstone that are not urgent.
	f := func(name string, before, after func(*streamRig)) {
		t.Run(name, func(t *testing.T) {
			r, due := newPaidRig(t)
			before(r)
			r.produce(tombstone("paid"), timeout("new", "new", due-r.now().Wall+1000))
			after(r)
			r.down = true
			r.run(time.Duration(due-r.now().Wall)*time.Millisecond + 2*roundTrip)
			r.wantAfter(0, 0, "unpaid")
			r.run(time.Second)
			r.wantAfter(0, 0, "unpaid", "new")
		})
	}
	moment := func(r *streamRig) { r.run(2 * roundTrip) }
	f("one replica", func(r *streamRig) { r.topic.followers = 0; r.stream(3*batchAfter, 50) }, moment)
	f("followers lag", func(r *streamRig) { r.topic.lagging = 2; r.stream(3*batchAfter, 50) }, moment)
	f("followers fail first", (*streamRig).untilDeferred, func(r *streamRig) { r.topic.lagging = 2; r.run(tickInterval + 2*roundTrip) })
}

func TestRecordsWaitForStrandedTombstones(t *testing.T) {
	f := func(name string, fault func(*streamRig)) {
		t.Run(name, func(t *testing.T) {
			r, _ := newPaidRig(t)
			r.untilDeferred()
			r.produce(tombstone("paid"))
			fault(r)
			r.run(3 * time.Minute)
			r.wantAfter(0, 0)
			if late := r.c.Stats().Overdue; late < overdueAfter {
				t.Errorf("health sees a delay of %v", late)
			}
			r.down, r.silent, r.unready = false, false, true
			r.epoch++
			r.run(urgentWithin / 2)
			r.wantAfter(0, 0)
			r.unready, r.topic.refusal = false, wire.CodeBusy
			r.run(time.Second)
			r.wantAfter(0, 0)
			r.topic.refusal = nil
			r.run(time.Second)
			r.wantAfter(0, 0, "unpaid")
		})
	}
	f("all replicas crash", func(r *streamRig) { r.down = true })
	f("all replicas freeze", func(r *streamRig) { r.silent = true })
	f("the shard fails too", func(r *streamRig) { r.down = true; r.Elect() })
}

func TestSourceThatCannotCommitHoldsRecordsOnlySoLong(t *testing.T) {
	r, due := newPaidRig(t)
	r.streamUntil(due - 1000)
	r.unready = true
	r.Elect()
	r.produce(timeout("uncommitted", "", halfAnHour))
	r.run(urgentWithin + time.Second)
	r.wantAfter(0, 0, "paid", "unpaid")
}

// runStreamModel mixes urgent records and tombstones into a steady stream, through failovers of the shard and
// of the delay topic. Each record is on time unless a tombstone preceded its due time by a few round trips.
func runStreamModel(t testing.TB, seed uint64) {
	const slack = 4 * roundTrip
	r, rnd := newStreamRig(t), rand.New(rand.NewPCG(seed, 0))
	dues := map[string]int64{} // of the records that must arrive
	var keys []string
	for second := range 300 {
		switch n := rnd.IntN(100); {
		case second >= 180:
		case n < 30:
			key, delay := fmt.Sprint("k", second), rnd.Int64N([]int64{2000, 40_000, 120_000, 120_000}[rnd.IntN(4)])
			r.produce(timeout(key, key, delay))
			dues[key], keys = r.now().Wall+1+delay, append(keys, key)
		case n < 33:
			r.Elect()
		case n < 36:
			r.calls = nil // its requests are lost with the old leader
			r.Elect()
		case n < 39:
			r.routesChanged()
		}
		for _, key := range keys {
			left := dues[key] - r.now().Wall
			if left > slack.Milliseconds() && (left < 1000 && rnd.IntN(3) == 0 || rnd.IntN(200) == 0) {
				r.produce(tombstone(key))
				delete(dues, key)
			}
		}
		r.stream(time.Second, 50)
	}
	for _, rec := range r.targets[0].records {
		due, ok := dues[string(rec.Key)]
		if late := int64(rec.Offset) - due; !ok || late < 0 || late > slack.Milliseconds() {
			t.Fatalf("%s arrived at %d; expected: %v, at %d", rec.Key, rec.Offset, ok, due)
		}
		delete(dues, string(rec.Key))
	}
	if len(dues) > 0 || r.appends > 300*50/3 {
		t.Fatalf("%d records are missing, after %d appends", len(dues), r.appends)
	}
}

func TestBatchesAgreeWithAModel(t *testing.T) {
	testenv.Medium(t)
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runStreamModel(t, seed) })
	}
}

func TestUnavailableSourceIsNotPolledWithoutPause(t *testing.T) {
	faults := map[string]func(*streamRig){
		"down":    func(r *streamRig) { r.down = true },
		"silent":  func(r *streamRig) { r.silent = true },
		"unready": func(r *streamRig) { r.unready, r.epoch = true, r.epoch+1 },
	}
	for name, fault := range faults {
		for _, c := range []struct{ deferred, elected bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
			r := newStreamRig(t)
			r.run(time.Second)
			if c.deferred {
				r.untilDeferred()
			}
			r.produce(tombstone("first"))
			fault(r)
			if c.elected {
				r.Elect()
			}
			r.routesChanged()
			r.requests = 0
			r.run(urgentWithin)
			if limit := int(urgentWithin / forwardingWait); r.requests > limit {
				t.Errorf("%s, %+v: %d requests, want at most %d", name, c, r.requests, limit)
			}
		}
	}
}
