package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/disksearch"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// hidden returns a record of the person whose data the tests erase.
func hidden(key string) client.Record {
	return client.Record{Topic: "t", Key: []byte(key), Value: []byte(strings.Repeat(secret, 3))}
}

// startErasure erases the records of t whose value has the secret, of which it expects some number, copies included, or with -1 any.
func (r *logRig) startErasure(matches int64, urgent bool) (id string) {
	r.t.Helper()
	plan, err := r.c.Operator().PlanErasure(r.t.Context(), client.ErasureQuery{Topics: []string{"t"},
		Match: func(f *client.FoundRecord) (bool, error) { return bytes.Contains(f.Value, []byte(secret)), nil }})
	r.ok(err)
	if matches >= 0 && plan.Total() != matches {
		r.t.Fatalf("found %v, want %d in all", plan.Found, matches)
	}
	id, err = plan.Erase(r.t.Context(), client.ErasureOptions{Reference: "ticket 7", Urgent: urgent})
	r.ok(err)
	return id
}

// awaitErasure waits for a receipt in some state.
func (r *logRig) awaitErasure(id string, want wire.ErasureState) wire.Erasure {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 3*time.Minute)
	defer cancel()
	e, err := r.c.Operator().AwaitErasure(ctx, id, nil)
	if e.State != want || (err != nil) != (want >= wire.ErasureHeld) {
		r.t.Fatalf("the receipt is %+v (%v), want %v", e, err, want)
	}
	return e
}

func (r *logRig) erase(matches int64) wire.Erasure {
	r.t.Helper()
	return r.awaitErasure(r.startErasure(matches, true), wire.ErasureConfirmed)
}

func (r *logRig) putBatch(p *client.Producer, records ...client.Record) {
	r.t.Helper()
	_, err := p.ProduceAll(r.t.Context(), records, nil)
	r.ok(errors.Join(err, p.Flush(r.t.Context())))
}

func (r *logRig) wantSecret() {
	r.t.Helper()
	if len(r.holders()) == 0 {
		r.t.Fatal("no file has the secret")
	}
}

func TestErasureLeavesEverythingElse(t *testing.T) {
	for _, codec := range []wire.Codec{wire.None, wire.Zstd} {
		synctest.Test(t, func(t *testing.T) {
			r := newLogRig(t, 3)
			r.ok(r.create())
			p, err := r.c.NewProducer(client.ProducerOptions{Codec: codec, Linger: time.Second})
			r.ok(err)
			r.putBatch(p, hidden("a"), numbered(0, 10), hidden("b"))
			r.fill(1, 20)
			r.putBatch(p, numbered(20, 10), hidden("a"))
			r.putBatch(p, hidden("b"))
			r.wantSecret() // which shows that the search decompresses

			e := r.erase(4)
			if e.Records != 4 || e.Copies != 0 || e.Reference != "ticket 7" || !strings.Contains(fmt.Sprint(e.Statements), "t/0 4 records; confirmed by nodes") {
				t.Errorf("the receipt is %+v", e)
			}
			r.wantHolders(0)
			r.want(client.Start(), 0, 21)
			for n := 1; n <= 3; n++ {
				r.CutPower(n)
			}
			r.Restart()
			r.putBatch(p, numbered(21, 10)) // the producer's sequence continues
			r.want(client.At(25), 21, 22)
			r.want(client.Start(), 0, 22)
			r.wantHolders(0)
		})
	}
}

func TestErasureKeepsTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, ctx := newLogRig(t, 3), t.Context()
		r.ok(r.create())
		tx, err := r.c.NewTxnProducer(ctx, "x", client.TxnOptions{Timeout: 10 * time.Minute})
		r.ok(err)
		write := func(records ...client.Record) {
			r.ok(tx.Begin())
			_, err := tx.ProduceAll(ctx, records, nil)
			r.ok(errors.Join(err, tx.Flush(ctx)))
		}
		write(hidden("a"), numbered(0, 10))
		r.ok(tx.Commit(ctx))
		write(numbered(100, 10), hidden("a"))
		r.ok(tx.Abort(ctx))
		write(hidden("a"))
		r.ok(tx.Abort(ctx))
		write(hidden("a"), numbered(1, 10)) // stays open

		r.erase(4)
		r.wantHolders(0)
		r.ok(tx.Commit(ctx))
		for range 2 {
			r.want(client.Start(), 0, 2)
			for n := 1; n <= 3; n++ {
				r.Kill(n)
			}
			r.Restart()
		}
	})
}

func TestErasureWaitsForAReplicaAndAHold(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		r, ctx := newLogRig(t, 3, purgeWithin(time.Minute)), t.Context()
		r.ok(r.create())
		r.put(hidden("a"))
		r.fill(0, 5)
		r.awaitISR(3)
		r.ok(r.c.Operator().HoldTopic(ctx, "t", time.Time{}))
		id := r.startErasure(1, false)
		time.Sleep(2 * time.Minute)
		r.awaitErasure(id, wire.ErasureHeld)
		r.wantHolders(3)

		r.Stop(3)
		r.ok(r.c.Operator().ReleaseHold(ctx, "t"))
		time.Sleep(10 * time.Minute)
		r.wantHolders(1)
		r.want(client.Start(), 0, 5)
		health, err := r.c.Health(ctx)
		if text := fmt.Sprint(health); err != nil || !strings.Contains(text, "erasure_overdue") || !strings.Contains(text, "node 3 (it is down)") {
			t.Errorf("health is %s: %v", text, err)
		}
		r.Restart(3)
		r.awaitErasure(id, wire.ErasureConfirmed)
		r.wantHolders(0)
		if health, err := r.c.Health(ctx); err != nil || strings.Contains(fmt.Sprint(health), "erasure") {
			t.Errorf("health is %v: %v", health, err)
		}
	})
}

func TestErasedKeyHasNoOlderValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 3)
		r.ok(r.create("cleanup.policy=compact"))
		r.put(client.Record{Topic: "t", Key: []byte("a"), Value: []byte("an older value")})
		r.fill(0, 10)
		r.put(hidden("a"))
		r.erase(1)
		r.wantHolders(0)
		r.want(client.Start(), 0, 10)
		for n := 1; n <= 3; n++ {
			if names := disksearch.Holders(r.Disk(n), "an older value"); names != nil {
				t.Errorf("node %d has the older value in %q", n, names)
			}
		}
	})
}

func TestErasureClearsIndexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1)
		r.ok(r.create("index.keys=on"))
		r.put(hidden("a"))
		r.fill(0, 10)
		time.Sleep(time.Minute)
		if n := r.indexesWith(r.Disk(1), byKey("a").Filter); n != 1 {
			t.Fatalf("%d indexes have the key", n)
		}
		r.erase(1)
		for range 2 {
			if n, found := r.indexesWith(r.Disk(1), byKey("a").Filter), r.lookup(byKey("a")); n != 0 || len(found) != 0 || len(r.lookup(byKey(0))) != 1 {
				t.Fatalf("%d indexes have the key, and a look-up finds %v", n, found)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestErasureRemovesDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, ctx := newLogRig(t, 3), t.Context()
		r.ok(r.create())
		_, err := r.c.CreateTopic(ctx, client.TopicSpec{Name: "later", Partitions: 1, Settings: []wire.Setting{{Key: "delay.target", Value: "t"}}})
		r.ok(err)
		viaTopic := hidden("c")
		viaTopic.Topic, viaTopic.Headers = "later", []wire.Header{{Key: []byte("delay"), Value: []byte("3d")}}
		r.put(viaTopic)
		_, err = r.p.ScheduleAll(ctx, []client.DelayedRecord{ // in one page, of which a part is delivered
			{Record: hidden("a"), After: time.Second}, {Record: numbered(0, 10), After: 5 * time.Minute}, {Record: hidden("b"), After: 5 * time.Minute}})
		r.ok(err)
		time.Sleep(20 * time.Second)

		if e := r.erase(3); e.Records != 1 || e.Copies != 2 {
			t.Errorf("the receipt is %+v", e)
		}
		r.wantHolders(0)
		time.Sleep(5 * time.Minute)
		r.want(client.Start(), 0, 1)
	})
}

func TestErasureWaitsForARecordInADelayTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1)
		r.ok(r.create())
		_, err := r.c.CreateTopic(t.Context(), client.TopicSpec{Name: "later", Partitions: 1, Settings: []wire.Setting{{Key: "delay.target", Value: "t"}}})
		r.ok(err)
		record := hidden("a")
		record.Topic, record.Headers = "later", []wire.Header{{Key: []byte("delay"), Value: []byte("3m")}}
		r.put(record)
		r.erase(-1) // the search may meet it in both topics
		for range 2 {
			r.wantHolders(0)
			time.Sleep(3 * time.Minute)
		}
	})
}

// handleSecret writes a secret and then the number 1 under one key, and starts a handler that takes some time to fail the secret.
func (r *logRig) handleSecret(retry client.RetryPolicy, takes time.Duration) (finished *numberLog) {
	r.put(hidden("a"))
	r.put(client.Record{Topic: "t", Key: []byte("a"), Value: []byte("1")})
	finished, ended := new(numberLog), make(chan struct{})
	go func() {
		defer close(ended)
		err := r.c.Handle(r.t.Context(), client.HandlerOptions{Group: "g", Topics: []string{"t"}, Retry: retry}, func(_ context.Context, d client.Delivery) error {
			if bytes.Contains(d.Value, []byte(secret)) {
				time.Sleep(takes)
				return errors.New(secret)
			}
			finished.add(numberIn(d.Value))
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			r.t.Error(err)
		}
	}()
	r.t.Cleanup(func() { <-ended })
	return finished
}

func (r *logRig) wantSecretFinished(finished *numberLog) {
	r.t.Helper()
	for range 2 {
		r.wantHolders(0)
		time.Sleep(4 * time.Minute)
	}
	r.put(client.Record{Topic: "t", Key: []byte("a"), Value: []byte("2")})
	time.Sleep(time.Second)
	if got := fmt.Sprint(finished.all()); got != "[1 2]" {
		r.t.Errorf("the handler has finished %s", got)
	}
}

func TestErasureRemovesRetriesAndLetters(t *testing.T) {
	testenv.Medium(t)
	soon, late := []time.Duration{time.Second}, []time.Duration{time.Hour}
	for name, c := range map[string]struct {
		retry  client.RetryPolicy
		takes  time.Duration
		copies int64
	}{
		"dead letter":       {client.RetryPolicy{}, 0, 1},
		"after retries":     {client.RetryPolicy{Mode: client.RetryDelayed, Delays: soon}, 0, 1},
		"delayed":           {client.RetryPolicy{Mode: client.RetryDelayed, Delays: late}, 0, 1},
		"ordered":           {client.RetryPolicy{Mode: client.RetryOrdered, Delays: late}, 0, 1},
		"in place":          {client.RetryPolicy{Delays: late}, 0, 0},
		"for ever":          {client.RetryPolicy{Delays: soon, Forever: true}, 10 * time.Second, 0},
		"at work":           {client.RetryPolicy{}, 3 * time.Minute, 0},
		"at work, in order": {client.RetryPolicy{Mode: client.RetryOrdered, Delays: late}, 3 * time.Minute, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newLogRig(t, 1)
				r.ok(r.create())
				finished := r.handleSecret(c.retry, c.takes)
				// The handler asks for erased records every 30 s. At that instant it may drop its retry before the brokers count it.
				time.Sleep(2*time.Minute + 7*time.Second)
				if e := r.erase(1 + c.copies); e.Records != 1 || e.Copies != c.copies {
					t.Errorf("the receipt is %+v", e)
				}
				r.wantSecretFinished(finished)
			})
		})
	}
}

func TestErasureFindsTheOriginalOfALetterThatOvertakesItsSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1)
		r.ok(r.create())
		r.handleSecret(client.RetryPolicy{}, 0)
		time.Sleep(10 * time.Second)
		match := func(f *client.FoundRecord) (bool, error) {
			if string(f.Value) == "7" {
				r.put(hidden("b"))
				time.Sleep(10 * time.Second) // until it is a dead letter
			}
			return bytes.Contains(f.Value, []byte(secret)), nil
		}
		plan, err := r.c.Operator().PlanErasure(t.Context(), client.ErasureQuery{Topics: []string{"t"}, Match: match})
		r.ok(err)
		r.put(client.Record{Topic: "t", Key: []byte("c"), Value: []byte("7")}) // for the last search
		id, err := plan.Erase(t.Context(), client.ErasureOptions{Urgent: true})
		r.ok(err)
		if e := r.awaitErasure(id, wire.ErasureConfirmed); e.Records != 2 || e.Copies != 2 {
			t.Errorf("the receipt is %+v", e)
		}
		r.wantHolders(0)
	})
}

func TestQueueGoesOnAfterAnErasure(t *testing.T) {
	testenv.Medium(t)
	for name, c := range map[string]struct {
		limit   string
		takes   time.Duration
		matches int64
	}{"behind a letter": {"1", 0, 2}, "behind a retry": {"10", 0, 1}, "behind a worker": {"1", 3 * time.Minute, 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newLogRig(t, 3)
				r.ok(r.create())
				r.ok(r.c.Operator().AlterGroup(t.Context(), "g", client.GroupChange{Set: []wire.Setting{
					{Key: "share.order", Value: "strict"}, {Key: "share.delivery.count.limit", Value: c.limit}, {Key: "share.backoff.ms", Value: "4m"}}}))
				seen := r.handleSecret(client.RetryPolicy{}, c.takes)
				time.Sleep(time.Minute)
				if len(seen.all()) > 0 {
					t.Fatal("the key does not wait")
				}
				r.erase(c.matches)
				r.wantSecretFinished(seen)
			})
		})
	}
}

// A diskWork counts the rewritten segments of t on node 1, and the bytes that its files have moved.
type diskWork struct{ rewrites, read, written atomic.Int64 }

// countWork starts a new count.
func (r *logRig) countWork() *diskWork {
	w := new(diskWork)
	r.Disk(1).AfterOp(func(op vfs.Op) {
		switch {
		case !strings.Contains(op.Name, "topics/t/"):
		case op.Kind == vfs.OpRead:
			w.read.Add(op.N)
		case op.Kind == vfs.OpWrite:
			w.written.Add(op.N)
		case op.Kind == vfs.OpRename && strings.Contains(op.Name, "/rewrite-") && strings.Contains(op.Name, ".log"):
			w.rewrites.Add(1)
		}
	})
	return w
}

func TestErasuresShareRewritesAndThenCostNothing(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		r, ctx := newLogRig(t, 1), t.Context()
		r.ok(r.create())
		r.fill(0, 40)
		for n := range 20 {
			r.put(hidden(fmt.Sprint("person ", n)))
		}
		r.fill(40, 80)
		time.Sleep(10 * time.Second)
		work, ids := r.countWork(), []string{}
		for n := range 20 {
			plan, err := r.c.Operator().PlanErasure(ctx, client.ErasureQuery{Topics: []string{"t"},
				Match: func(f *client.FoundRecord) (bool, error) { return string(f.Key) == fmt.Sprint("person ", n), nil }})
			r.ok(err)
			id, err := plan.Erase(ctx, client.ErasureOptions{})
			r.ok(err)
			ids = append(ids, id)
		}
		time.Sleep(10 * time.Minute)
		for _, id := range ids {
			r.awaitErasure(id, wire.ErasureConfirmed)
		}
		r.wantHolders(0)
		r.want(client.Start(), 0, 80)
		if rewrites := work.rewrites.Load(); rewrites < 1 || rewrites > 2 || work.read.Load() == 0 {
			t.Errorf("%d segments were rewritten for records that lie in two at most, and %d bytes were read", rewrites, work.read.Load())
		}
		work = r.countWork()
		time.Sleep(20 * time.Minute)
		if read := work.read.Load(); read > 0 {
			t.Errorf("finished erasures have read %d bytes", read)
		}
	})
}
