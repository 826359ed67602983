package statefile

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestPatchesAgreeWithAModel(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 0))
	points, inventory := map[wire.PartitionID]Point{}, Inventory{}
	var pointsBody, inventoryBody []byte
	for step := range 500 {
		changed, exists := map[wire.PartitionID]Point{}, Inventory{}
		for range rnd.IntN(6) {
			id := wire.PartitionID{Topic: 255 + wire.TopicID(rnd.IntN(3)), Partition: 254 + rnd.Int32N(4)} // across a byte's range
			points[id], inventory[id] = Point{ID: id, Offset: wire.Offset(step)}, true
			if rnd.IntN(2) == 0 {
				delete(points, id)
				delete(inventory, id)
			}
			changed[id], exists[id] = points[id], inventory[id]
		}
		pointsBody, inventoryBody = PatchPoints(pointsBody, changed), PatchInventory(inventoryBody, exists)
		if got, err := DecodePoints(pointsBody); err != nil || !maps.Equal(got, points) {
			t.Fatalf("step %d: got %v and %v, want %v", step, got, err, points)
		}
		if got, err := DecodeInventory(inventoryBody); err != nil || !maps.Equal(got, inventory) || len(inventoryBody) != len(got)*partitionSize {
			t.Fatalf("step %d: got %v and %v, want %v", step, got, err, inventory)
		}
	}
}
