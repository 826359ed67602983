package client_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/disksearch"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// putTieredSecrets writes the records 0 to 29, and three secrets among them that only the store holds.
func (r *logRig) putTieredSecrets() {
	r.t.Helper()
	p, err := r.c.NewProducer(client.ProducerOptions{Codec: wire.Zstd, Linger: time.Second})
	r.ok(err)
	r.fill(0, 10)
	r.putBatch(p, hidden("a"), numbered(10, 10), hidden("b"))
	r.fill(11, 20)
	r.evicted() // so that the next has another object
	r.putBatch(p, hidden("c"))
	r.fill(20, 30)
	r.evicted()
	time.Sleep(5 * time.Second)
}

func (r *logRig) wantInReceipt(id, text string) {
	r.t.Helper()
	e, err := r.c.Operator().DescribeErasure(r.t.Context(), id)
	if err != nil || !strings.Contains(fmt.Sprint(e.Statements), text) {
		r.t.Fatalf("the receipt is %+v (%v), want %q", e, err, text)
	}
}

// restoreElsewhere kills r's brokers, and restores their topic in a new cluster.
func (r *logRig) restoreElsewhere(store *vfs.MemFS) *logRig {
	for n := range r.Addrs() {
		r.Kill(n + 1)
	}
	other := newLogRig(r.t, 1, tierOn(store), func(_ *broker.Config, env *broker.Env) {
		env.NewID = func() (id wire.UUID) { rand.Read(id[:]); return id }
	})
	_, _, err := other.c.RestoreTopic(r.t.Context(), "t", client.RestoreOptions{})
	r.ok(err)
	return other
}

// stallRewrite holds up the first upload of a data object until resume is called.
func stallRewrite(store *vfs.MemFS) (stalled func() bool, resume func()) {
	var seen atomic.Bool
	resumed := make(chan struct{})
	store.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpRename && strings.HasSuffix(op.To, ".log") && !seen.Swap(true) {
			<-resumed
		}
		return nil
	})
	return seen.Load, func() { close(resumed) }
}

func TestTieredErasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 3, "index.keys=on")
		r.putTieredSecrets()
		r.wantHolders(2, store)
		before := filesWithSuffix(store, "/", ".log")
		for node := range wire.NodeID(3) { // fills every cache
			r.ok(r.c.TransferLeader(t.Context(), r.id, node+1))
			_, err := r.keys(client.Start())
			r.ok(err)
		}
		id := r.startErasure(3, true)
		for range 700 {
			if keys, err := r.keys(client.Start()); err != nil || len(keys) < 30 {
				t.Fatalf("during the erasure: %v, %v", keys, err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		r.awaitErasure(id, wire.ErasureConfirmed)
		r.wantInReceipt(id, "and the object store")
		r.wantHolders(0, store)
		after := filesWithSuffix(store, "/", ".log")
		if gone := slices.DeleteFunc(before, func(name string) bool { return slices.Contains(after, name) }); len(gone) != 2 {
			t.Errorf("%q were rewritten, want two objects", gone)
		}
		if n, all := r.indexesWith(store, byKey("a").Filter), len(filesWithSuffix(store, "/", ".keys")); n > 0 || all != len(after) || len(r.lookup(byKey(10))) != 1 {
			t.Errorf("%d of %d indexes have an erased key, or a look-up fails", n, all)
		}

		r.Kill(3)
		r.Wipe(3)
		r.Restart(3)
		r.awaitISR(3)
		for node := range wire.NodeID(3) {
			r.ok(r.c.TransferLeader(t.Context(), r.id, node+1))
			r.want(client.Start(), 0, 30)
		}
		r.want(client.AtTime(client.EventTime, 21), 20, 30)
		r.wantHolders(0, store)
		end := int(r.evicted().End)
		r.restoreElsewhere(store).want(client.Start(), 0, end-3)
	})
}

func TestTieredErasureOfEncryptedObjects(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		r := newLogRig(t, 1, tierOn(store), func(c *broker.Config, env *broker.Env) {
			c.StoreKeyFile = "store.keys"
			env.ReadStoreKeys = func() ([]byte, error) { return bytes.Repeat([]byte("A"), 43), nil }
		})
		r.ok(r.create("tier=on", "local.retention.bytes=1"))
		r.putTieredSecrets()
		before := len(filesWithSuffix(store, "/", ""))
		r.erase(3)
		r.want(client.Start(), 0, 30)
		if all := filesWithSuffix(store, "/", ""); len(all) != before || len(filesWithSuffix(store, "/", ".log")) > 0 {
			t.Errorf("the store has %q, want %d encrypted objects", all, before)
		}
	})
}

// The store fails from each of the erasure's operations on, and then the broker dies.
func TestTieredErasureSurvivesCrashes(t *testing.T) {
	testenv.Medium(t)
	for ops := 1; ops < 120; ops += 13 {
		synctest.Test(t, func(t *testing.T) {
			r, store := newTierRig(t, 1)
			r.putTieredSecrets()
			id := r.startErasure(3, true)
			store.StopAfter(ops)
			time.Sleep(5 * time.Second)
			r.Kill(1)
			store.Heal()
			r.Restart(1)
			r.awaitErasure(id, wire.ErasureConfirmed)
			r.wantHolders(0, store)
			r.want(client.Start(), 0, 30)
		})
	}
}

func TestTieredErasureSurvivesDeposedLeader(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 3)
		stalled, resume := stallRewrite(store)
		r.put(hidden("a"))
		r.fill(0, 10)
		r.Await("the leader uploads the secret", stalled)
		id := r.startErasure(1, true)
		r.ok(r.c.TransferLeader(t.Context(), r.id, r.state().Leader%3+1))
		r.awaitErasure(id, wire.ErasureConfirmed)
		r.wantHolders(0, store)
		resume()
		time.Sleep(time.Second)
		r.wantHolders(0, store)
		r.want(client.Start(), 0, 10)
	})
}

func TestTieredErasureReportsTroubleAndYieldsToHold(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 1)
		r.putTieredSecrets()
		store.Fail("open:.log.upload", 1, syscall.ENOSPC)
		id := r.startErasure(3, true)
		time.Sleep(10 * time.Second)
		r.wantInReceipt(id, "no space")

		stalled, resume := stallRewrite(store)
		time.Sleep(10 * time.Second)
		r.Await("the rewrite is repeated", stalled)
		r.set(wire.Setting{Key: "hold", Value: "on"})
		resume()
		time.Sleep(2 * time.Minute)
		r.awaitErasure(id, wire.ErasureHeld)
		if keys, err := r.keys(client.Start()); len(keys) != 33 {
			t.Fatalf("on hold: %v, %v", keys, err)
		}
		r.set(wire.Setting{Key: "hold", Value: "off"})
		r.awaitErasure(id, wire.ErasureConfirmed)
		r.wantHolders(0, store)
	})
}

func TestErasureWhileTieringIsTurnedOn(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		r := newLogRig(t, 1, tierOn(store), purgeWithin(2*time.Minute))
		r.ok(r.create())
		r.put(hidden("a"))
		r.fill(0, 10)
		time.Sleep(20 * time.Second) // past the first round
		id := r.startErasure(1, false)
		r.set(wire.Setting{Key: "tier", Value: "on"})
		r.Await("the store has the secret", func() bool { return len(disksearch.Holders(store, secret)) > 0 })
		r.awaitErasure(id, wire.ErasureConfirmed)
		r.wantHolders(0, store)
	})
}

func TestErasureNamesAnotherClustersObjects(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		old, store := newTierRig(t, 1)
		old.putTieredSecrets()
		end, theirs := int(old.evicted().End), disksearch.Holders(store, secret)
		r := old.restoreElsewhere(store)
		for _, key := range []string{"a", "b", "c"} { // b's object is a copy by then
			plan, err := r.c.Operator().PlanErasure(t.Context(), client.ErasureQuery{Topics: []string{"t"},
				Match: func(f *client.FoundRecord) (bool, error) { return string(f.Key) == key, nil }})
			r.ok(err)
			id, err := plan.Erase(t.Context(), client.ErasureOptions{Urgent: true})
			r.ok(err)
			r.awaitErasure(id, wire.ErasureRemains)
			r.wantInReceipt(id, strings.TrimPrefix(theirs[0][:strings.LastIndex(theirs[0], "/")], "/tier/"))
		}
		r.want(client.Start(), 0, end-3)
		if got := disksearch.Holders(store, secret); !slices.Equal(got, theirs) {
			t.Errorf("the secret is in %q, want %q", got, theirs)
		}
	})
}

func TestErasureAwaitsTheObjectsOfDeletedTopic(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		r, store := newTierRig(t, 1)
		r.putTieredSecrets()
		id := r.startErasure(3, true)
		store.StopAfter(1)
		r.ok(r.c.DeleteTopic(t.Context(), r.id.Topic))
		time.Sleep(2 * time.Minute)
		r.wantInReceipt(id, "the topic is being deleted")
		store.Heal()
		r.awaitErasure(id, wire.ErasureConfirmed)
		r.wantHolders(0, store)
	})
}
