package erasure

import (
	"fmt"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestFullTablesForgetFinishedErasuresForAnyAddition(t *testing.T) {
	h := nodetest.New(t)
	s, value := &Service{Config: Config{Node: h.Node}}, make([]byte, coord.MaxValueBytes)
	for i := 0; erased.Bytes(h.Node.Image()) < erased.MaxBytes; i++ {
		h.Must(h.Submit(coord.Put{Ops: []coord.Op{{Table: erased.NotesTable, Key: fmt.Sprint("unfinished/", i), Value: value}}}))
	}
	if _, err := s.WithSpace(h.Node.Image(), nil); wire.CodeOf(err) != wire.CodeQuota {
		t.Fatalf("with nothing to forget: %v", err)
	}
	h.Must(h.Submit(coord.Put{Ops: []coord.Op{erased.Header{ID: "finished", Phase: erased.Swept}.Op()}}))
	for _, count := range []int{0, 1, 2 * coord.MaxPutBytes / len(value)} {
		ops, err := s.WithSpace(h.Node.Image(), slices.Repeat([]coord.Op{{Table: erased.OpenTable, Value: value}}, count))
		if err != nil || len(ops) != count+1 || ops[count].Key != "finished" || !ops[count].Delete {
			t.Errorf("%d operations become %d (%v), want the deletion after them", count, len(ops), err)
		}
	}
}
