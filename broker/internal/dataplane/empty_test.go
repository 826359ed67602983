package dataplane

import (
	"bytes"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestEmptyBatchIsHiddenFromVersion0(t *testing.T) {
	b := wire.Batch(wire.Marker{Producer: 1}.Batch(wire.PartitionID{Topic: 2000}, 1).AppendEmpty(nil, true))
	var s span
	s.R, s.Len = bytes.NewReader(b), int64(len(b))
	if b.Control() || !s.needsConversion(make([]byte, 4096)) {
		t.Fatal("an empty data batch would be sent as it is")
	}
	if hideEmpty(b); !b.Control() || b.Verify() != nil {
		t.Fatalf("control: %v, %v", b.Control(), b.Verify())
	}
}
