package wire

import (
	"fmt"
	"testing"
)

func FuzzAuditCovers(f *testing.F) {
	f.Add("0:10-19,25 *:7", int32(0), int64(25))
	f.Add(":-,: 1:9-", int32(1), int64(9))
	f.Fuzz(func(t *testing.T, offsets string, partition int32, offset int64) {
		r := AuditRecord{Offsets: fmt.Sprintf("%s %d:%d", offsets, partition, offset)}
		if covered := r.Covers(partition, Offset(offset)); !covered && offset >= 0 {
			t.Fatalf("%q does not cover its last range", r.Offsets)
		}
	})
}
