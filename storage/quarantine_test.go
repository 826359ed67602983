package storage

import (
	"errors"
	"syscall"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestQuarantineWritesNothingUnlessTheActiveSegmentFits(t *testing.T) {
	fs := vfs.NewMemFS(1)
	d, l := openTestReplica(t, fs)
	for at := wire.Offset(0); l.View().Bytes() < 4*pageSize; at++ {
		replicateEmpty(t, l, at, at+1, 1)
	}
	total, free, err := fs.Space(d.Path())
	if err != nil {
		t.Fatal(err)
	}
	fs.SetCapacity(total - free + 3*pageSize)
	fs.ResetCounts()
	v := l.View()
	if err := d.QuarantineTail(v, 0); !errors.Is(err, syscall.ENOSPC) || fs.Count(vfs.OpWrite) > 0 {
		t.Fatalf("got %v after %d writes, want ENOSPC after none", err, fs.Count(vfs.OpWrite))
	}
	if err := d.QuarantineTail(v, v.End()-1); err != nil {
		t.Fatalf("a tail that fits: %v", err)
	}
}
