package storage

import (
	"errors"
	"maps"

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

// loadPaths takes the folders that the start has found. It follows loadInventory.
func (d *Dir) loadPaths(paths map[wire.PartitionID]string) {
	d.paths, d.topics, d.moved = map[wire.PartitionID]string{}, map[wire.TopicID]int{}, map[wire.PartitionID]bool{}
	for id, folder := range paths {
		d.setPath(id, folder)
	}
	maps.Copy(d.moved, d.inventory)
	d.inventoryBody = d.inventory.Encode()
}

// setPath records the folder of a log, or with "" that it is gone. It needs d.mu.
func (d *Dir) setPath(id wire.PartitionID, folder string) {
	if _, here := d.paths[id]; here {
		delete(d.paths, id)
		d.topics[id.Topic]--
	}
	if folder != "" {
		d.paths[id] = folder
		d.topics[id.Topic]++
	}
	if d.topics[id.Topic] == 0 {
		delete(d.topics, id.Topic)
	}
	d.moved[id] = true
}

// NeverUsed reports whether it is certain that this directory has lost no record of a
// partition, because its log has not been put to use since it was assigned here.
func (d *Dir) NeverUsed(id wire.PartitionID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, known := d.points[id]
	return d.inventory != nil && !d.inventory[id] && !known
}

// SaveInventory durably ends NeverUsed for all logs that exist.
// The caller calls it before a log takes its first record. It forgets missing
// logs, so the controller must already know of those. After an error, which is never
// a Shortage, the directory must fail.
func (d *Dir) SaveInventory() error {
	if err := d.usable(); err != nil {
		return err
	}
	d.saving <- struct{}{}
	defer func() { <-d.saving }()
	changes := d.takeInventoryChanges()
	if changes == nil {
		return nil
	}
	d.inventoryBody = statefile.PatchInventory(d.inventoryBody, changes)
	err := writeState(statefile.InventoryFile, d.fs, d.in(inventoryName), d.inventoryBody)
	if Shortage(err) {
		return d.settle(d.dropInventory())
	}
	d.mu.Lock()
	if d.inventory == nil {
		d.inventory = statefile.Inventory{}
	}
	for id, exists := range changes {
		if exists {
			d.inventory[id] = true
		} else {
			delete(d.inventory, id)
		}
	}
	d.mu.Unlock()
	return d.settle(err)
}

// dropInventory removes the file. An outdated list would hide a loss; no list only risks a false alarm.
func (d *Dir) dropInventory() error {
	err := removeSynced(d.fs, d.path, inventoryName)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inventory, d.inventoryBody = nil, nil
	if Shortage(err) {
		return nil // the next save of recovery points syncs the removal
	}
	return err
}

// takeInventoryChanges returns what turns the file into a list of the existing logs, or nil if it lacks none.
func (d *Dir) takeInventoryChanges() statefile.Inventory {
	d.mu.Lock()
	defer d.mu.Unlock()
	changes, grown := statefile.Inventory{}, d.inventory == nil
	if d.inventory == nil {
		for id := range d.paths {
			changes[id] = true
		}
	}
	for id := range d.moved {
		if _, exists := d.paths[id]; exists != d.inventory[id] {
			changes[id], grown = exists, grown || exists
		} else {
			delete(d.moved, id)
		}
	}
	if !grown {
		return nil
	}
	d.moved = map[wire.PartitionID]bool{}
	return changes
}
