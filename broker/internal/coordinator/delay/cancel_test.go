package delay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func (r *rig) keysRequest(keys ...string) *peer.CancelInShardRequest {
	r.session.Sequence++
	req := &peer.CancelInShardRequest{Session: r.session, Txn: r.txn, Topic: 2000}
	for _, key := range keys {
		req.Keys = append(req.Keys, wire.CancelledKey{Key: []byte(key)})
	}
	return req
}

func (r *rig) cancelKeys(want wire.Code, req *peer.CancelInShardRequest) (resp peer.CancelInShardResponse) {
	r.t.Helper()
	r.expect(want, func(done func(error)) {
		r.c.CancelInShard(req, func(got peer.CancelInShardResponse, err error) {
			resp = got
			done(err)
		})
	})
	return resp
}

// inspect runs f in the machine.
func (r *rig) inspect(f func(*machine)) {
	r.c.shards.DoAt(0, f, func(err error) { r.t.Fatal(err) })
	r.Settle()
}

func TestKeyWithManyPagesTakesSeveralRequests(t *testing.T) {
	r := newRig(t)
	page := []wire.Record{{Key: []byte("hot")}, {Key: []byte("other"), Value: make([]byte, 600)}}
	for range maxCancelledPages + 10 {
		r.scheduleAll(wire.CodeOK, 0, page, []int64{100, 100}) // too soon for a merge
	}
	r.inspect(func(m *machine) {
		for _, p := range m.pages {
			m.evict(p)
		}
	})
	first, read := r.cancelKeys(wire.CodeOK, r.keysRequest("hot")), r.ReadBytes
	second := r.cancelKeys(wire.CodeOK, r.keysRequest("hot"))
	if !first.More || first.Cancelled != maxCancelledPages || second.More || second.Cancelled != 10 || r.ReadBytes-read > 10*1000 {
		t.Errorf("got %+v, and then %+v from %d bytes", first, second, r.ReadBytes-read)
	}
}

func TestTombstoneOfAnotherPartitionOrCluster(t *testing.T) {
	r := newRig(t)
	for n, value := range []string{"earlier", "same time", "later"} {
		rec := timeout("k", value, 1000)
		rec.Time = int64(n)
		r.produce(rec)
	}
	r.takeAll()
	req := &peer.CancelInShardRequest{Topic: 2000, Via: "later", Partition: 1, Keys: []wire.CancelledKey{{Key: []byte("k"), Time: 3}}}
	r.cancelKeys(wire.CodeOK, req)
	req.Grown, req.Keys[0].Time = true, 1
	r.cancelKeys(wire.CodeOK, req)

	returned := wire.MovedDelay{Due: r.now().Wall + 15_000, Via: "later", Body: appendBody(nil, &wire.Record{Time: 1, Key: []byte("r"), Value: []byte("returned")})}
	r.expect(wire.CodeOK, func(done func(error)) {
		r.c.Import(&peer.ImportDelaysRequest{Target: laterRoute.TargetPartition(), Records: []wire.MovedDelay{returned}}, unfenced, done)
	})
	r.mirroring.Failback = 1
	r.produce(tombstone("r"))
	r.Advance(2 * intakeTimeout)
	r.takeAll()
	r.wantAfter(10*time.Second, 0, "same time", "later", "returned")
}

func TestCancellationThatCannotBeMade(t *testing.T) {
	r := newRig(t)
	r.schedule(wire.CodeOK, 0, wire.Record{Key: []byte("k")}, 10_000)
	r.mirroring.Role = coord.MirrorSealed
	r.cancelKeys(wire.CodeReadOnly, r.keysRequest("k"))
	r.mirroring.Role = coord.MirrorNone
	r.txn = wire.TxnProducer{TxnID: "t", ID: 7, Epoch: 1}
	r.cancelKeys(wire.CodeOK, r.keysRequest("k"))
	r.Elect()
	r.Damaged = true
	commit := func(done func(error)) { r.c.EndTxn(0, 7, 1, true, done) }
	r.expect(wire.CodeCoordinatorUnavailable, commit)
	r.Damaged = false
	r.wantAfter(time.Minute, 0)
	r.expect(wire.CodeOK, commit)
	r.wantAfter(time.Minute, 0)
	if s := r.c.Stats(); s.Pending != 0 {
		t.Errorf("%+v", s)
	}
}

// TestCostsFollowTheRecords keeps the cache nearly full, as other shards may.
func TestCostsFollowTheRecords(t *testing.T) {
	testenv.Medium(t)
	const valueBytes, perRequest, cancels = 1000, 30, 100
	for _, requests := range []int{200, 2000} {
		r, rnd, total := newRig(t), rand.New(rand.NewPCG(1, 2)), requests*perRequest
		r.c.cached.Add(cacheBytes - 3*mergeWidth*pageBytes)
		var ids []wire.DelayID
		for range requests {
			records, delays := make([]wire.Record, perRequest), make([]int64, perRequest)
			for i := range records {
				records[i], delays[i] = wire.Record{Key: fmt.Append(nil, len(ids)+i), Value: make([]byte, valueBytes)}, 10_000+rnd.Int64N(5000)
			}
			ids = append(ids, r.scheduleAll(wire.CodeOK, 0, records, delays)...)
		}
		atMost := func(what string, records, appended, read int) {
			t.Logf("%d pending: %s appends %d bytes and reads %d", total, what, r.AppendedBytes/records, r.ReadBytes/records)
			if r.AppendedBytes > records*appended || r.ReadBytes > records*read {
				t.Errorf("want at most %d and %d", appended, read)
			}
			r.AppendedBytes, r.ReadBytes = 0, 0
		}
		atMost("scheduling", total, 4*valueBytes, 3*valueBytes)
		chosen := rnd.Perm(total)
		for _, n := range chosen[:cancels] {
			r.cancelKeys(wire.CodeOK, r.keysRequest(fmt.Sprint(n)))
		}
		atMost("cancelling a key", cancels, 300, pageBytes*11/10)
		for _, n := range chosen[cancels:][:cancels] {
			r.cancel(ids[n], wire.CodeOK)
		}
		atMost("cancelling an id", cancels, 300, 2*pageBytes)
		r.Advance(16 * time.Second)
		atMost("delivering", total, valueBytes/2, 2*valueBytes)
		if got := len(r.targets[0].records); got != total-2*cancels {
			t.Errorf("%d of %d records were delivered", got, total-2*cancels)
		}
	}
}

func TestIdleShardYieldsTheCache(t *testing.T) {
	r := newRig(t)
	r.schedule(wire.CodeOK, 0, wire.Record{}, 0, time.Hour.Milliseconds())
	own := r.c.cached.Add(cacheBytes) - cacheBytes
	r.Advance(10 * time.Second)
	if left := r.c.cached.Load() - cacheBytes; own == 0 || left != 0 {
		t.Errorf("%d of %d bytes are still cached", left, own)
	}
}

func TestFailoversNeitherHastenNorPostponeErasure(t *testing.T) {
	r := newRig(t)
	r.cancel(r.schedule(wire.CodeOK, 0, wire.Record{}, 900_000, 900_000)[0], wire.CodeOK)
	for _, wantErased := range []bool{false, false, true} {
		r.AppendedBytes = 0
		r.Elect()
		r.Advance(eraseAfter * 2 / 5)
		if erased := r.AppendedBytes > 0; erased != wantErased {
			t.Errorf("after %v, the page was replaced: %v", r.Now().Mono, erased)
		}
	}
}

func TestDistantPagesAreMergedInTime(t *testing.T) {
	r := newRig(t)
	for range 2 * mergeWidth {
		r.schedule(wire.CodeOK, 0, wire.Record{Value: make([]byte, pageBytes/3)}, 3_600_000, 3_601_000)
	}
	for _, wantMerged := range []bool{false, true} {
		r.Advance(28 * time.Minute)
		if merged := r.ReadBytes > 0; merged != wantMerged {
			t.Errorf("after %v, the pages were merged: %v", r.Now().Mono, merged)
		}
	}
}

func TestCommitCancelsInSteps(t *testing.T) {
	r := newRig(t)
	var keys []string
	for i := range 3 * maxAppliedPages {
		keys = append(keys, fmt.Sprint(i))
		r.schedule(wire.CodeOK, 0, wire.Record{Key: []byte(keys[i])}, 100)
	}
	r.txn = wire.TxnProducer{TxnID: "t", ID: 7, Epoch: 1}
	r.cancelKeys(wire.CodeOK, r.keysRequest(keys...))
	r.Hold()
	r.c.EndTxn(0, 7, 1, true, func(error) {})
	r.Settle()
	if got := r.c.Stats().Cancelled; got != maxAppliedPages {
		t.Errorf("one step cancelled %d records, want %d", got, maxAppliedPages)
	}
	r.Elect()
	r.expect(wire.CodeOK, func(done func(error)) { r.c.EndTxn(0, 7, 1, true, done) })
	if s := r.c.Stats(); s.Pending != 0 {
		t.Errorf("%+v", s)
	}
	r.wantAfter(time.Second, 0)
}

func TestContinuedCancellationMissesAKeyOnce(t *testing.T) {
	r := newRig(t)
	for _, key := range append(slices.Repeat([]string{"hot"}, maxCancelledPages), "first", "last") {
		r.schedule(wire.CodeOK, 0, wire.Record{Key: []byte(key)}, 100)
	}
	for _, want := range []string{"[true true false true]", "[true true true true]", "[false false false false]"} {
		if got := r.cancelKeys(wire.CodeOK, r.keysRequest("first", "hot", "unknown", "last")).Found; fmt.Sprint(got) != want {
			t.Errorf("found %v, want %v", got, want)
		}
	}
}

func TestCopyErasesItsOwnImportedRecords(t *testing.T) {
	r := newRig(t)
	req := &peer.ImportDelaysRequest{Target: laterRoute.TargetPartition()}
	for i, key := range []string{"paid", "unpaid"} {
		req.Records = append(req.Records, wire.MovedDelay{Due: r.now().Wall + 900_000, Serial: int64(i), Body: appendBody(nil, &wire.Record{Key: []byte(key)})})
	}
	r.expect(wire.CodeOK, func(done func(error)) { r.c.Import(req, unfenced, done) })
	r.cancelKeys(wire.CodeOK, r.keysRequest("paid"))
	source := newRig(t)
	source.add(0, "copied", time.Hour)
	spans, ids, pages := source.cut()
	r.mirroring.Role = coord.MirrorTarget
	r.addCopies(wire.CodeOK, ids, pages)
	for _, promoting := range []bool{true, false} {
		r.mirroring, r.AppendedBytes = Mirroring{Role: coord.MirrorTarget, Promoting: promoting}, 0
		r.Advance(2 * eraseAfter)
		if erased := r.AppendedBytes > 0; erased == promoting {
			t.Errorf("promoting: %v, erased: %v", promoting, erased)
		}
	}
	var before, after wire.Offset
	r.inspect(func(m *machine) { before = m.importedEnd(2000) })
	r.expect(wire.CodeOK, func(done func(error)) {
		r.c.Activate(req.Target, spans, before, unfenced, func(_ bool, err error) { done(err) })
	})
	r.inspect(func(m *machine) { after = m.importedEnd(2000) })
	if after <= before {
		t.Error("an abandoned landing would take the activated page for one of the standby's own")
	}
}
