package storage

import (
	"errors"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Both files are patched from the changes since their last save.
func TestInventoryAndPointsFollowTheLogs(t *testing.T) {
	rnd, m := rand.New(rand.NewPCG(1, 0)), vfs.NewMemFS(1)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	d, logs, listed := mustOpenDir(t, m, "boot"), statefile.Inventory{}, statefile.Inventory{}
	must(d.RaiseLevel(MaxLevel))
	for step := range 1000 {
		id := wire.PartitionID{Topic: ordersID.Topic, Partition: rnd.Int32N(4)}
		switch action := rnd.IntN(8); {
		case action == 0:
			m = m.Clone()
			d = mustOpenDir(t, m, "boot")
		case action == 1:
			must(d.SaveInventory())
			for id := range logs {
				if !listed[id] {
					listed = maps.Clone(logs)
				}
			}
			stored, err := loadState(d, statefile.InventoryFile, inventoryName, statefile.DecodeInventory)
			if err != nil || !maps.Equal(stored, listed) || !maps.Equal(d.inventory, listed) {
				t.Fatalf("step %d: stored %v, %v; in memory %v; want %v", step, stored, err, d.inventory, listed)
			}
		case !logs[id]:
			mustCreate(t, d, id).release()
			logs[id] = true
		case action < 5:
			must(d.SavePoints([]Point{{ID: id, Offset: wire.Offset(step)}}))
			stored, err := loadState(d, statefile.PointsFile, pointsName, statefile.DecodePoints)
			if err != nil || !maps.Equal(stored, d.points) || stored[id].Offset != wire.Offset(step) {
				t.Fatalf("step %d: stored %v, %v; want %v", step, stored, err, d.points)
			}
		default:
			must(d.Delete(id))
			delete(logs, id)
		}
		if d.uses(id.Topic) != (len(logs) > 0) {
			t.Fatalf("step %d: the topics are %v with the logs %v", step, d.topics, logs)
		}
	}
}

func TestInventoryForgetsALogDeletedBeforeARestart(t *testing.T) {
	m := vfs.NewMemFS(1)
	d := mustOpenDir(t, m, "boot")
	mustCreate(t, d, ordersID).release()
	if err := errors.Join(d.RaiseLevel(MaxLevel), d.SaveInventory(), d.Delete(ordersID)); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Purge(); err != nil { // or the start would learn of the deletion from its folder
		t.Fatal(err)
	}
	d = mustOpenDir(t, m.Clone(), "boot")
	mustCreate(t, d, wire.PartitionID{Topic: ordersID.Topic}).release()
	if err := d.SaveInventory(); err != nil || !d.NeverUsed(ordersID) {
		t.Errorf("got %v, with the inventory %v", err, d.inventory)
	}
}
