package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// hidden returns a record of the person whose data the tests erase.
func hidden(key string) client.Record {
	return client.Record{Topic: "t", Key: []byte(key), Value: []byte(strings.Repeat(secret, 3))}
}

// startErasure erases the records of t whose value has the secret, of which it expects some number, copies included.
func (r *logRig) startErasure(matches int64, urgent bool) (id string) {
	r.t.Helper()
	plan, err := r.c.Operator().PlanErasure(r.t.Context(), client.ErasureQuery{Topics: []string{"t"},
		Match: func(f *client.FoundRecord) (bool, error) { return bytes.Contains(f.Value, []byte(secret)), nil }})
	r.ok(err)
	if plan.Total() != matches {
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
			r.wantSecret()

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
