package erasure

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestFullTablesForgetOtherFinishedErasures(t *testing.T) {
	h := nodetest.New(t)
	s, value := &Service{Config: Config{Node: h.Node}}, make([]byte, coord.MaxValueBytes)
	for i := 0; erased.Bytes(h.Node.Image()) < erased.MaxBytes; i++ {
		h.Must(h.Submit(coord.Put{Ops: []coord.Op{{Table: erased.NotesTable, Key: fmt.Sprint("unfinished/", i), Value: value}}}))
	}
	h.Must(h.Submit(coord.Put{Ops: []coord.Op{erased.Header{ID: "finished", Phase: erased.Swept}.Op()}}))
	if ops, err := s.MakeSpace(h.Node.Image(), "new"); err != nil || len(ops) != 1 || ops[0].Key != "finished" || !ops[0].Delete {
		t.Errorf("got %v (%v), want the deletion of the finished erasure", ops, err)
	}
	if ops, err := s.MakeSpace(h.Node.Image(), "finished"); wire.CodeOf(err) != wire.CodeQuota {
		t.Errorf("got %v (%v) for the only erasure that could be forgotten, want a refusal", ops, err)
	}
}
