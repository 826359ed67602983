package raft

import (
	"errors"
	"fmt"
)

// A backgroundMachine is a Machine that can write a large snapshot to the store while the driver
// goes on, so that the node misses no heartbeat.
type backgroundMachine interface {
	// BeginSnapshot starts to write the current state as s, whose size is open. If it returns
	// false, the driver calls Machine.Snapshot instead.
	BeginSnapshot(s Snapshot) bool
	// SnapshotReady reports whether that has ended. The machine wakes the driver then.
	SnapshotReady() bool
	// FinishSnapshot does the rest of Store.SaveSnapshot, and DiscardSnapshot takes its place.
	FinishSnapshot(keepAfter Index) (Snapshot, error)
	DiscardSnapshot()
}

// maybeSnapshot keeps the machine's state when the log has grown enough, and
// drops the entries that the snapshot before stood for: those since then help
// a follower that is a little behind.
func (d *Driver) maybeSnapshot() error {
	last := d.node.log.snapshot
	background, _ := d.machine.(backgroundMachine)
	if d.preparing > 0 {
		return d.maybeFinishSnapshot(background, last.Index)
	}
	bytes := max(d.o.SnapshotBytes, int(last.Size/4))
	due := d.unsaved >= bytes || d.unreadable ||
		d.o.SnapshotEntries > 0 && d.applied-max(last.Index, d.passed) >= Index(d.o.SnapshotEntries)
	// A member that takes for ever must not let the log grow for ever.
	if !due || d.node.Streaming() && d.unsaved < 4*bytes {
		return nil
	}
	d.unsaved, d.passed, d.unreadable = 0, d.applied, false
	if background != nil && d.applied > last.Index && background.BeginSnapshot(d.node.SnapshotAt(d.applied, 0)) {
		d.preparing = d.applied
		return nil
	}
	state, err := d.machine.Snapshot()
	if err != nil {
		return fmt.Errorf("snapshot at entry %d: %w", d.applied, err)
	}
	s, keepAfter := d.node.SnapshotAt(d.applied, uint64(len(state))), last.Index
	if s.Index == last.Index { // in place of one that cannot be read
		keepAfter = d.node.log.base.index
	}
	return d.compact(s, keepAfter, d.store.SaveSnapshot(s, state, keepAfter))
}

func (d *Driver) maybeFinishSnapshot(m backgroundMachine, last Index) error {
	if !m.SnapshotReady() {
		return nil
	}
	overtaken := last >= d.preparing // by one from the leader
	d.preparing, d.unreadable = 0, false
	if overtaken {
		m.DiscardSnapshot()
		return nil
	}
	s, err := m.FinishSnapshot(last)
	return d.compact(s, last, err)
}

// compact follows the attempt to save s.
func (d *Driver) compact(s Snapshot, keepAfter Index, err error) error {
	switch {
	case errors.Is(err, ErrNoRoom):
		return nil // the log still has everything; the next one may do
	case err != nil:
		return err
	}
	d.node.Compact(s, keepAfter)
	return nil
}
