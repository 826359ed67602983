package erasure

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// fullTables returns a service whose tables stay full, whatever it forgets.
func fullTables(t *testing.T) (*nodetest.Host, *Service) {
	h, value := nodetest.New(t), make([]byte, coord.MaxValueBytes)
	for i := 0; erased.Bytes(h.Node.Image()) < erased.MaxBytes; i++ {
		put(h, coord.Op{Table: erased.NotesTable, Key: fmt.Sprint("unfinished/", i), Value: value})
	}
	return h, &Service{Config: Config{Node: h.Node}}
}

func put(h *nodetest.Host, ops ...coord.Op) {
	for len(ops) > 0 {
		some := erased.Fitting(ops)
		h.Must(h.Submit(coord.Put{Ops: some}))
		ops = ops[len(some):]
	}
}

// addFinished stores a finished erasure of one record in each of some partitions.
func addFinished(h *nodetest.Host, id string, partitions int) (parts []erased.Part) {
	ops := []coord.Op{erased.Header{ID: id, Phase: erased.Swept, Topics: []string{"orders"}}.Op()}
	for n := range int32(partitions) {
		p := erased.NewParts(erased.Part{Erasure: id, Topic: "orders", Partition: wire.PartitionID{Topic: 99, Partition: n}}, wire.ErasedRecords{{Offset: 1}})[0]
		parts, ops = append(parts, p), append(ops, coord.Op{Table: erased.FinishedTable, Key: p.Key(), Value: p.Encode()})
	}
	put(h, ops...)
	return parts
}

func TestFullTablesForgetOtherFinishedErasures(t *testing.T) {
	h, s := fullTables(t)
	addFinished(h, "finished", 0)
	if ops, err := s.forgetOps(h.Node.Image(), "new"); err != nil || len(ops) != 1 || ops[0].Key != "finished" || !ops[0].Delete {
		t.Errorf("got %v (%v), want the deletion of the finished erasure", ops, err)
	}
	if err := s.MakeSpace(h.Node.Image(), "finished"); wire.CodeOf(err) != wire.CodeQuota {
		t.Errorf("got %v for the only erasure that could be forgotten, want a refusal", err)
	}
}

func TestForgettingLeavesNoMisleadingReceipt(t *testing.T) {
	h, s := fullTables(t)
	sizes := map[string]int{"a": 9_000, "b": 9_000, "c": 20_000, "d": 1} // a command deletes about 16,000 parts
	for _, id := range slices.Sorted(maps.Keys(sizes)) {
		addFinished(h, id, sizes[id])
	}
	var notes []coord.Op
	for i := range 2_500 { // a command deletes about 1,000 such notes
		notes = append(notes, erased.NoteOp("d", wire.ErasureStatement{State: wire.ErasureConfirmed, Subject: fmt.Sprintf("z%0880d", i)}))
	}
	put(h, notes...)
	for _, want := range []string{"b c d", "c d", "c (incomplete) d", "d", "d (incomplete)", "d (incomplete)", ""} {
		h.Must(s.MakeSpace(h.Node.Image(), "new"))
		h.Must(h.Wait(h.Node.Barrier))
		h.Settle()
		var left []string
		for header := range erased.Headers(h.Node.Image()) {
			left = append(left, header.ID)
			switch r := s.Receipt(h.Node.Image(), header); {
			case r.State == wire.ErasureRemains && r.Statements[0].Subject == "this receipt":
				left = append(left, "(incomplete)")
			case r.State != wire.ErasureConfirmed || r.Records != int64(sizes[r.ID]):
				t.Errorf("%s is %v with %d of its %d records", r.ID, r.State, r.Records, sizes[r.ID])
			}
		}
		if got := strings.Join(left, " "); got != want {
			t.Fatalf("%q is left, want %q", got, want)
		}
	}
	if parts, notes := h.Node.Image().TableLen(erased.FinishedTable), len(erased.Notes(h.Node.Image(), "d")); parts+notes != 0 {
		t.Errorf("%d parts and %d notes are left", parts, notes)
	}
}

func TestErasureThatChangesMeanwhileIsNotForgotten(t *testing.T) {
	h, s := fullTables(t)
	part := addFinished(h, "e", 1)[0]
	header, _ := erased.Find(h.Node.Image(), "e")
	for _, change := range [][]coord.Op{{header.Op()}, erased.UnfinishOps(part)} {
		ops, err := s.forgetOps(h.Node.Image(), "new")
		h.Must(err)
		put(h, change...)
		h.Want(wire.CodeConflict, h.Submit(coord.Put{Ops: ops}))
	}
}
