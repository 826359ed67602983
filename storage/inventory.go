package storage

import (
	"errors"

	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

const inventoryName = "inventory"

func (d *Dir) loadInventory() (err error) {
	d.inventory, err = loadState(d, statefile.InventoryFile, inventoryName, statefile.DecodeInventory)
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
	if err := d.usable(); err != nil || d.Level() < feature.Replication {
		return err
	}
	d.saving <- struct{}{}
	defer func() { <-d.saving }()
	next, grown := d.nextInventory()
	if !grown {
		return nil
	}
	err := writeState(statefile.InventoryFile, d.fs, d.in(inventoryName), next.Encode())
	if Shortage(err) {
		// An outdated list would hide a loss; no list only risks a false alarm.
		if next, err = nil, removeSynced(d.fs, d.path, inventoryName); Shortage(err) {
			err = nil // the next save of recovery points syncs the removal
		}
	}
	d.mu.Lock()
	d.inventory = next
	d.mu.Unlock()
	return d.settle(err)
}

// nextInventory lists the existing logs, and reports whether the file lacks any.
func (d *Dir) nextInventory() (next statefile.Inventory, grown bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	next, grown = make(statefile.Inventory, len(d.paths)), d.inventory == nil
	for id := range d.paths {
		next[id], grown = true, grown || !d.inventory[id]
	}
	return next, grown
}
