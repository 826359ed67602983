package emit

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/teralog/teralog/client/worker"
	"github.com/teralog/teralog/wire"
)

// A rig is a writer's host and its producers. The test gives each record its result.
type rig struct {
	*testing.T
	w        *Writer
	inFlight []sent
	results  map[string]error // of the writes that have ended, by their records
}

type sent struct {
	e     *Emission
	index int
	value string
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t, results: map[string]error{}}
	r.w = NewWriter(r, Limits{Records: 3, Bytes: 1 << 20})
	return r
}

func (r *rig) Wake()                          {}
func (r *rig) Pause(int, error)               {}
func (r *rig) NewProducer() (Producer, error) { return r, nil }
func (r *rig) Discard()                       { r.respond(errors.New("closed")) }

func (r *rig) Enqueue(_ context.Context, records []Record, e *Emission) (int, error) {
	for i := range records {
		r.inFlight = append(r.inFlight, sent{e, i, string(records[i].Value)})
	}
	return len(records), nil
}

// start writes records whose keys are their first letters.
func (r *rig) start(values string) *Emission {
	var records []Record
	for value := range strings.FieldsSeq(values) {
		records = append(records, Record{Topic: "out", Key: []byte(value[:1]), Value: []byte(value)})
	}
	e := r.w.Prepare(records)
	e.Start(func(err error) { r.results[values] = err })
	return e
}

func (r *rig) respond(err error) {
	for _, s := range r.inFlight {
		s.e.Done(s.index, s.index+1, Ack{}, err)
	}
	r.inFlight = nil
}

func (r *rig) turn(wantInFlight string, wantEnded int) {
	r.Helper()
	r.w.Turn(r.Context())
	var values []string
	for _, s := range r.inFlight {
		values = append(values, s.value)
	}
	if got := strings.Join(values, " "); got != wantInFlight || len(r.results) != wantEnded {
		r.Fatalf("in flight %q, ended %v; want %q and %d", got, r.results, wantInFlight, wantEnded)
	}
}

func TestARecordWaitsForTheRetryOfItsKey(t *testing.T) {
	r := newRig(t)
	r.start("a1 b1 a2")
	r.turn("a1 b1", 0)
	r.respond(wire.CodeNotLeader)
	r.turn("", 0)
	r.w.Resume()
	r.turn("a1 b1", 0)
	r.respond(nil)
	r.turn("a2", 0)
	full := r.w.Full()
	r.respond(nil)
	r.turn("", 1)
	if got := fmt.Sprint(r.results, full, r.w.Full()); got != "map[a1 b1 a2:<nil>] true false" {
		t.Errorf("the result, and whether it was and is full: %s", got)
	}
}

func TestARefusalFailsOnlyItsOwnWrite(t *testing.T) {
	r := newRig(t)
	r.start("a")
	r.start("b")
	r.turn("a b", 0)
	r.respond(wire.CodeInvalidRequest)
	r.turn("a", 0)
	r.respond(nil)
	r.turn("b", 1)
	r.respond(wire.CodeInvalidRequest)
	r.turn("", 2)
	if r.results["a"] != nil || !errors.Is(r.results["b"], wire.CodeInvalidRequest) {
		t.Errorf("results: %v", r.results)
	}
}

func TestAnAbandonedWriteIsNotSentAgain(t *testing.T) {
	r := newRig(t)
	a := r.start("a")
	r.start("b")
	r.turn("a b", 0)
	a.Abandon()
	r.turn("", 0)
	r.turn("", 1)
	r.w.Resume()
	r.turn("b", 1)
	if r.results["a"] != worker.ErrAbandoned {
		t.Errorf("results: %v", r.results)
	}
}
