package coord

import (
	"bytes"
	"fmt"

	"github.com/teralog/teralog/coord/internal/raftstore"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// A machine is a Coord as Raft sees it: what is committed changes its image.
type machine struct{ *Coord }

// Apply implements raft.Machine. The draft that the entry was made with, if it was
// made here, is what replaying it gives.
func (m machine) Apply(e raft.Entry) {
	c, at := m.Coord, raftstore.OffsetOf(e.Index)
	if c.loop.err != nil {
		return
	}
	if own := c.loop.own; own != nil && c.loop.next == nil && own.draft.version == at && bytes.Equal(own.value, e.Data) {
		c.loop.next = own.draft
		return
	}
	if c.loop.next == nil {
		c.loop.next = c.Image().edit()
	}
	if e.Kind == raft.Command {
		if err := c.loop.next.replayValue(at, e.Data); err != nil {
			c.loop.err = err
			return
		}
	}
	c.loop.next.version = at
}

func (d *draft) replayValue(at wire.Offset, value []byte) error {
	e, err := readEntry(value)
	if err == nil {
		err = d.replay(at, e)
	}
	if err != nil {
		return fmt.Errorf("metadata entry at offset %d: %w", at, err)
	}
	return nil
}

// publish shows what was applied.
func (c *Coord) publish() {
	if c.loop.next != nil {
		image := c.loop.next.Image
		c.show(&image)
	}
}

func (c *Coord) show(i *Image) {
	c.loop.next = nil
	i.countDefinitions(c.image.Load())
	if old := c.image.Swap(i); c.o.OnImage != nil {
		c.o.OnImage(old, i)
	}
}

// Snapshot implements raft.Machine. The state is
//
//	| version i64 | as appendState lays it out |
func (m machine) Snapshot() ([]byte, error) {
	m.publish()
	i := m.Image()
	return appendState(wire.Append64(nil, i.version), i), nil
}

// backgroundBytes is the size from which a snapshot would hold up the loop for several milliseconds.
const backgroundBytes = 1 << 20

// A snapshotJob is a snapshot that is written beside the loop.
type snapshotJob struct {
	done     chan struct{} // closed once the other fields are final
	store    *raftstore.Store
	snapshot raft.Snapshot
	err      error
}

// BeginSnapshot and the next three methods let the Raft driver take a snapshot in the background.
func (m machine) BeginSnapshot(s raft.Snapshot) bool {
	m.publish()
	i, driver := m.Image(), m.loop.driver
	store, onDisk := m.loop.log.(levelGuard)
	if !onDisk || i.Bytes() < backgroundBytes {
		return false
	}
	job := &snapshotJob{store: store.Store, done: make(chan struct{}), snapshot: s}
	m.loop.snapshot = job
	write := func() {
		state := appendState(wire.Append64(make([]byte, 0, i.Bytes()), i.version), i)
		job.snapshot.Size = uint64(len(state))
		job.err = store.Prepare(job.snapshot, state)
		close(job.done)
		driver.Wake()
	}
	if m.loop.spawn == nil {
		write()
	} else {
		m.loop.spawn(write)
	}
	return true
}

func (m machine) SnapshotReady() bool {
	select {
	case <-m.loop.snapshot.done:
		return true
	default:
		return false
	}
}

func (m machine) FinishSnapshot(keepAfter raft.Index) (raft.Snapshot, error) {
	job := m.loop.snapshot
	return job.snapshot, job.store.SavePrepared(job.snapshot, job.err, keepAfter)
}

func (m machine) DiscardSnapshot() { m.loop.snapshot.store.DiscardPrepared() }

// Restore implements raft.Machine.
func (m machine) Restore(state []byte) error {
	i, err := readImage(state)
	if err != nil {
		return err
	}
	m.show(i)
	return nil
}

func readImage(state []byte) (*Image, error) {
	r := wire.NewReader(state)
	version := wire.Offset(r.I64())
	if version < 0 {
		r.Failf("metadata of version %d", version)
	}
	i, err := readState(r, version)
	if err == nil {
		err = r.Finish()
	}
	return i, err
}
