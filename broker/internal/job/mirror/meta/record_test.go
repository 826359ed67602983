package meta

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Clusters at feature level 3 have stored these bytes.
func TestKafkaRecordLayout(t *testing.T) {
	rec := Record{MirrorSpec: wire.MirrorSpec{Name: "m", Source: []string{"kafka://k:1"}, ACLs: true, Access: wire.MirrorAccess{Mechanism: wire.SASLPlain}},
		Only: []string{"t*"}, FailedCopies: []FailedCopy{{1, 2, "why"}}}
	stored := rec.Op().Value
	if got := ReadRecord(coord.Item{Value: stored}); !reflect.DeepEqual(got, rec) || !bytes.Contains(stored, []byte("\x00\x01\x05PLAIN\x01\x02t*\x01")) {
		t.Errorf("%q reads as %+v", stored, got)
	}
}
