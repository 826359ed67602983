package integration

import (
	"bytes"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A lyingFS silently changes the records of a replica that is moved onto it.
type lyingFS struct{ vfs.FS }

type lyingFile struct{ vfs.File }

func (l lyingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := l.FS.Open(name, mode)
	if err == nil && strings.Contains(name, "/moving/") {
		f = lyingFile{f}
	}
	return f, err
}

func (f lyingFile) WriteAt(p []byte, at int64) (int, error) {
	return f.File.WriteAt(bytes.Replace(p, []byte("paid"), []byte("owed"), 1), at)
}

func TestMoveToABadDiskKeepsTheOriginal(t *testing.T) {
	withAdminRig(t, 1, func(r *adminRig) {
		r.create(1, 1)
		producer := r.producer()
		r.send(producer, "paid", 3)
		before := r.partitions(adminTopic)[0]
		for _, dir := range r.settle(1).Nodes[0].Dirs {
			if dir.Replicas == 0 {
				r.must(r.c.MovePartitions(r.ctx, []wire.PartitionMove{{ID: before.ID, Dir: dir.ID}}, false))
			}
		}
		r.settle(1)
		r.send(producer, "paid", 1)
		after := r.partitions(adminTopic)[0]
		if m, err := r.read(client.Start()); string(m.Value) != "paid" || after.Replicas[0].Dir != before.Replicas[0].Dir || after.Epoch == before.Epoch {
			r.t.Fatalf("read %q, %v from %+v", m.Value, err, after)
		}
	}, func(c *broker.Config, env *broker.Env) {
		c.DataDirs, env.FS = append(c.DataDirs, "second"), lyingFS{env.FS}
	})
}
