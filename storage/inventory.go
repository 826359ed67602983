package storage

import (
	"errors"

	"github.com/teralog/teralog/wire"
)

// The inventory lists the logs of a directory that may have taken records. It tells
// a log whose creation a crash interrupted from one whose files were lost. Without
// the file, every missing log counts as lost. Its entries are sorted:
//
//	| topicID u64 | partition u32 |
type inventory map[wire.PartitionID]bool

const inventoryName = "inventory"

var inventoryFile = smallFile{magic: "TLin", version: 1, max: 64 << 20}

func (v inventory) encode() (b []byte) {
	for _, id := range sortedPartitions(v) {
		b = wire.Append32(wire.Append64(b, uint64(id.Topic)), id.Partition)
	}
	return b
}

func decodeInventory(b []byte) (inventory, error) {
	v, r := inventory{}, wire.NewReader(b)
	for r.Left() > 0 && r.Err() == nil {
		v[readPartition(r)] = true
	}
	return v, r.Finish()
}

func (d *Dir) loadInventory() (err error) {
	d.inventory, err = readSmall(d, inventoryFile, inventoryName, decodeInventory)
	if errors.Is(err, wire.ErrCorrupt) {
		d.say("%v; any missing log counts as lost", err)
	} else if !notExist(err) {
		return err
	}
	return nil
}

// NeverUsed reports whether it is certain that this directory has lost no record of a
// partition, because its log has not been put to use since it was assigned here.
func (d *Dir) NeverUsed(id wire.PartitionID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, known := d.points[id]
	return d.inventory != nil && !d.inventory[id] && !known
}

// SaveInventory durably ends NeverUsed for all logs that exist. From feature level 2
// on, the caller calls it before a log takes its first record. It forgets missing
// logs, so the controller must already know of those. After an error, which is never
// a Shortage, the directory must fail.
func (d *Dir) SaveInventory() error {
	if err := d.usable(); err != nil || d.Level() < 2 {
		return err
	}
	d.saving <- struct{}{}
	defer func() { <-d.saving }()
	next, grown := d.nextInventory()
	if !grown {
		return nil
	}
	err := inventoryFile.write(d.fs, d.in(inventoryName), next.encode())
	if Shortage(err) {
		// An outdated list would hide a loss; no list only risks a false alarm.
		if next, err = nil, d.removeSynced(inventoryName); Shortage(err) {
			err = nil // the next save of recovery points syncs the removal
		}
	}
	d.mu.Lock()
	d.inventory = next
	d.mu.Unlock()
	return d.settle(err)
}

// nextInventory lists the existing logs, and reports whether the file lacks any.
func (d *Dir) nextInventory() (next inventory, grown bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	next, grown = make(inventory, len(d.paths)), d.inventory == nil
	for id := range d.paths {
		next[id], grown = true, grown || !d.inventory[id]
	}
	return next, grown
}
