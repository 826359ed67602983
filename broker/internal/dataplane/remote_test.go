package dataplane_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/wire"
)

// A countingStore has one batch for every read.
type countingStore struct {
	dataplane.Remote
	batch wire.Batch
	reads int
}

func (*countingStore) Holds(wire.TopicID) bool { return true }

func (*countingStore) Start(wire.PartitionID, wire.Offset) wire.Offset { return 0 }

func (s *countingStore) Read(wire.PartitionID, wire.Offset, wire.Offset, int) (wire.FileRange, wire.Offset, wire.Offset, []wire.AbortedTxn, error) {
	s.reads++
	return wire.FileRange{R: bytes.NewReader(s.batch), Len: int64(len(s.batch)), Done: func() {}}, 0, 1, nil, nil
}

func TestFullResponseStartsNoDownloads(t *testing.T) {
	h := nodetest.New(t)
	plane, store := h.NewPlane(admission.Config{}), &countingStore{batch: h.Batch(wire.PartitionID{}, "k=v")}
	plane.Remote = store
	f := &dataplane.Fetch{MaxBytes: int64(len(store.batch)) + 1, Form: dataplane.Files}
	for n := range 10 {
		p := h.Create(fmt.Sprint("t", n))
		h.Append(p, "k=v")
		h.Must(h.Wait(func(done func(error)) { p.Trim(1, func(_ wire.Offset, err error) { done(err) }) }))
		f.Positions = append(f.Positions, wire.FetchPartition{Topic: p.ID().Topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20})
	}
	h.Must(h.Wait(func(done func(error)) {
		f.Done = done
		plane.Fetch(f)
	}))
	f.Release()
	if store.reads != 2 {
		t.Errorf("%d reads, want one that fits and one that does not", store.reads)
	}
}

// A slowStore ends no download by itself.
type slowStore struct {
	countingStore
	waiters []func()
}

func (*slowStore) Error() string { return "loading" }

func (s *slowStore) Notify(f func()) { s.waiters = append(s.waiters, f) }

func (s *slowStore) Read(wire.PartitionID, wire.Offset, wire.Offset, int) (wire.FileRange, wire.Offset, wire.Offset, []wire.AbortedTxn, error) {
	s.reads++
	return wire.FileRange{}, 0, 0, nil, s
}

// Otherwise a simulation would depend on which Fetch a pool hands out.
func TestDownloadWakesOnlyItsOwnRequest(t *testing.T) {
	h := nodetest.New(t)
	plane, store, p := h.NewPlane(admission.Config{}), new(slowStore), h.Create("t")
	plane.Remote = store
	h.Append(p, "k=v")
	h.Must(h.Wait(func(done func(error)) { p.Trim(1, func(_ wire.Offset, err error) { done(err) }) }))
	f := &dataplane.Fetch{MaxBytes: 1 << 20, Form: dataplane.Files}
	fetch := func(done func(error)) {
		f.Done = done
		f.Positions = []wire.FetchPartition{{Topic: p.ID().Topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}}
		plane.Fetch(f)
	}
	h.Must(h.Wait(fetch))
	f.Release()
	fetch(func(error) {})
	h.Settle()
	for want, wake := range []func(){store.waiters[0], store.waiters[len(store.waiters)-1]} {
		store.reads = 0
		wake()
		h.Settle()
		if store.reads != want {
			t.Errorf("the download of request %d caused %d reads, want %d", want+1, store.reads, want)
		}
	}
}

// A waitingStore rules out offset 0, and is downloading the next index.
type waitingStore struct {
	countingStore
	ahead []wire.Offset
}

type endlessDownload struct{ error }

func (endlessDownload) Notify(func()) {}

func (*waitingStore) Candidates(_ wire.PartitionID, _ *wire.Filter, from wire.Offset) (keyindex.Candidates, error) {
	if from > 0 {
		return keyindex.Candidates{}, endlessDownload{}
	}
	return keyindex.Candidates{End: 1}, nil
}

func (s *waitingStore) LookAhead(_ wire.PartitionID, _ *wire.Filter, from, stop wire.Offset) {
	s.ahead = append(s.ahead, from, stop)
}

func TestWaitingSearchLooksAheadAndReportsProgress(t *testing.T) {
	h, store := nodetest.New(t), new(waitingStore)
	plane, p := h.NewPlane(admission.Config{}), h.Create("t", "index.keys=on")
	plane.Remote = store
	h.Append(p, "a=v", "b=v", "c=v", "d=v")
	h.Must(h.Wait(func(done func(error)) { p.Trim(4, func(_ wire.Offset, err error) { done(err) }) }))
	f := &dataplane.Fetch{MaxBytes: 1 << 20, Filter: &wire.Filter{Key: []byte("c")}, Stops: []wire.Offset{3}}
	f.Positions = []wire.FetchPartition{{Topic: p.ID().Topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}}
	h.Must(h.Wait(func(done func(error)) {
		f.Done = done
		plane.Fetch(f)
	}))
	defer f.Release()
	if next := f.Results[0].Next; next != 1 || fmt.Sprint(store.ahead) != "[1 3]" {
		t.Errorf("reached offset %d and looked ahead over %v, want 1 and [1 3]", next, store.ahead)
	}
}
