package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"path"
	"syscall"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// QuarantineTail durably copies the batches from an offset on into a folder under
// quarantine/, before the caller removes them from the log. After an error it leaves no copy.
func (d *Dir) QuarantineTail(v *View, from wire.Offset) error {
	// The name determines the content, so a repetition replaces no other records.
	name := fmt.Sprintf("%v-lost-%d-%d-%d", v.home.id, from, v.End(), v.EpochBefore(v.End()))
	dir := path.Join(d.in(quarantineName), name)
	_, free, err := d.fs.Space(d.Path())
	if err == nil && free < v.estimateBytes(from) {
		err = syscall.ENOSPC // each attempt would fill the disk for the other partitions
	} else {
		err = d.copyBatches(v, from, dir)
	}
	if err != nil {
		d.fs.RemoveAll(dir) // part of a copy would keep the disk full
		return fmt.Errorf("quarantine offsets %d to %d: %w", from, v.End()-1, err)
	}
	return nil
}

// QuarantineBatches durably stores batches, whose offsets count from 0, in a new folder under
// quarantine/, and returns its path. The folder's name begins with name.
func (d *Dir) QuarantineBatches(name string, batches []byte) (string, error) {
	dir, err := d.unused(path.Join(d.in(quarantineName), name))
	if err != nil {
		return "", err
	}
	err = mkdirSynced(d.fs, dir)
	if err == nil {
		_, err = copySynced(d.fs, segmentName(dir, 0, logSuffix), bytes.NewReader(batches), 0, int64(len(batches)))
	}
	if err != nil {
		d.fs.RemoveAll(dir)
		return "", fmt.Errorf("write %s: %w", dir, err)
	}
	return dir, syncDir(d.fs, dir)
}

// estimateBytes estimates the size of the batches from an offset on.
func (v *View) estimateBytes(from wire.Offset) int64 {
	n := v.SealedBytes(from, v.End())
	if part := v.End() - max(from, v.ActiveBase()); part > 0 {
		n += int64(float64(v.tail.Size()) * float64(part) / float64(v.End()-v.ActiveBase()))
	}
	return n
}

// Quarantine is Delete for a replica that may have records which no other has. It
// moves the folder to quarantine/.
func (d *Dir) Quarantine(id wire.PartitionID) error {
	from := d.folderOf(id)
	if err := d.usable(); err != nil || from == "" {
		return err
	}
	to, err := d.unused(path.Join(d.in(quarantineName), fmt.Sprintf("%v-removed", id)))
	if err == nil {
		err = d.Journal().leave(id)
	}
	if err == nil {
		_, err = d.move(move{from, to})
	}
	if err != nil {
		return d.settle(fmt.Errorf("move %s to quarantine: %w", from, err))
	}
	d.forget(id)
	return nil
}

// SavedEpoch returns the newest leader epoch in the saved history of a replica that is
// not open, or wire.NoEpoch if that is empty or unreadable.
func (d *Dir) SavedEpoch(id wire.PartitionID) wire.Epoch {
	history := epochs{home: &home{fs: d.fs, path: d.folderOf(id), id: id}}
	if history.load() != nil {
		return wire.NoEpoch
	}
	return history.last()
}

func (d *Dir) folderOf(id wire.PartitionID) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.paths[id]
}

// copyBatches writes the batches as segment files in dir, which `teralog log dump` reads.
func (d *Dir) copyBatches(v *View, from wire.Offset, dir string) error {
	if err := mkdirSynced(d.fs, dir); err != nil {
		return err
	}
	for from < v.End() {
		r, err := v.Find(from, v.End(), math.MaxInt32)
		if bad, ok := errors.AsType[*CorruptRange](err); ok {
			from = max(bad.To, from+1)
			continue
		}
		if err != nil {
			return err
		}
		_, err = copySynced(d.fs, segmentName(dir, r.First, logSuffix), r.R.(vfs.File), r.Off, r.Off+r.Len)
		if r.Done(); err != nil {
			return err
		}
		from = r.Next
	}
	return syncDir(d.fs, dir)
}
