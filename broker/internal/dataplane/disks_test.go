package dataplane_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestWorkersReadOnlyTheirOwnDisk(t *testing.T) {
	h := nodetest.New(t)
	f := &dataplane.Fetch{MinBytes: 1, MaxBytes: 1 << 20}
	for _, name := range []string{"first", "second", "third"} {
		p := h.Create(name, "segment.bytes=1MiB")
		h.Append(p, name+"="+strings.Repeat("v", 600<<10), "next="+strings.Repeat("v", 600<<10))
		f.Positions = append(f.Positions, wire.FetchPartition{Topic: p.ID().Topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1})
	}
	h.Advance(5 * time.Second)
	h.Restart(h.FS.Clone()) // nothing counts as verified
	h.Advance(5 * time.Second)
	d := h.NewPlane(admission.Config{})
	dirs, readers := map[string]bool{}, 0
	h.FS.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpRead && strings.HasSuffix(op.Name, ".log") {
			dirs[strings.TrimLeft(op.Name, "/")[:1]] = true
		}
		return nil
	})
	finished := false
	f.MaxBytes, f.Done = 4<<20, func(err error) { h.Must(err); finished = true }
	d.Fetch(f)
	for pending := h.Work.Pending(); len(pending) > 0; pending = h.Work.Pending() {
		clear(dirs)
		h.Work.Step(pending[0])
		if readers += len(dirs); len(dirs) > 1 {
			t.Fatal("one worker has read both disks")
		}
	}
	defer f.Release()
	files := f.TakeFiles()
	if !finished || readers != 2 || len(files) != 3 {
		t.Fatalf("finished: %v, with %d ranges from %d workers", finished, len(files), readers)
	}
	for i, key := range []string{"first", "second", "third"} {
		got := make([]byte, files[i].Len)
		files[i].R.ReadAt(got, files[i].Off)
		if files[i].Done(); !bytes.Contains(got, []byte(key)) {
			t.Errorf("range %d lacks the record %q", i, key)
		}
	}
}
