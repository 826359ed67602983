package nodetest

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"syscall"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Settings parses topic settings of the form "key=value".
func Settings(pairs ...string) (all []wire.Setting) {
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		all = append(all, wire.Setting{Key: key, Value: value})
	}
	return all
}

// Create creates a topic with flush=sync and returns its only partition.
func (h *Host) Create(name string, settings ...string) *repl.Partition {
	h.t.Helper()
	h.Must(h.Submit(coord.CreateTopic{Name: name, Partitions: 1, Settings: Settings(append(settings, "flush=sync")...)}))
	return h.Set.Replica(wire.PartitionID{Topic: h.Coord.Image().Topic(name).ID})
}

// Batch returns a batch of one record, given as "key=value", or as "key" for a tombstone.
func (h *Host) Batch(id wire.PartitionID, record string) wire.Batch {
	o := wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition}
	if len(record) > wire.DefaultMaxBatch { // it fits only when compressed
		o.MaxBytes, o.Codec = wire.MaxBatchBytes, wire.Zstd
	}
	b := wire.NewBuilder(o)
	key, value, _ := bytes.Cut([]byte(record), []byte("="))
	_, err := b.Add(h.now.Wall, key, value, nil)
	h.Must(err)
	built, err := b.Build()
	h.Must(err)
	defer built.Release()
	return bytes.Clone(built.B)
}

// Append commits a Batch for each record.
func (h *Host) Append(p *repl.Partition, records ...string) {
	h.t.Helper()
	for _, r := range records {
		h.Must(h.Wait(func(done func(error)) {
			p.Submit([]repl.Write{{Batch: h.Batch(p.ID(), r), Acks: wire.AcksAll, Done: func(_ storage.Appended, err error) { done(err) }}})
		}))
	}
}

// Find returns a file below dir that contains text, and its position there. The name
// is empty if there is none.
func (h *Host) Find(dir, text string) (name string, position int64) {
	entries, err := h.FS.ReadDir(dir)
	h.Must(err)
	for _, e := range entries {
		name := dir + "/" + e.Name
		if e.Dir {
			if name, position = h.Find(name, text); name != "" {
				return name, position
			}
			continue
		}
		f, err := h.FS.Open(name, vfs.Read)
		h.Must(err)
		content, err := io.ReadAll(io.NewSectionReader(f, 0, e.Size))
		h.Must(errors.Join(err, f.Close()))
		if i := bytes.Index(content, []byte(text)); i >= 0 {
			return name, int64(i)
		}
	}
	return "", 0
}

// Stored reports whether any file of the node contains text.
func (h *Host) Stored(text string) bool {
	return slices.ContainsFunc(h.Dirs, func(d *storage.Dir) bool {
		name, _ := h.Find(d.Path(), text)
		return name != ""
	})
}

// BlockRemovals makes the removal of files fail until unblock is called.
func (h *Host) BlockRemovals() (unblock func()) {
	h.FS.BeforeOp(func(op vfs.Op) error {
		if strings.HasPrefix(op.Kind, "remove") {
			return syscall.EMFILE
		}
		return nil
	})
	return func() { h.FS.BeforeOp(nil) }
}
