package mirror

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

var Rewind = rewind

// BeginMove returns the command that ends a drain which has found delayed records.
func BeginMove(image *coord.Image, name string) coord.Command {
	item, _ := image.Get(mirrorsTable, name)
	rec := readRecord(item)
	rec.state, rec.movesDelays = wire.MirrorPromoting, true
	return coord.Put{Ops: []coord.Op{rec.op()}}
}

// ForkBatches returns what a promotion would now append to a replica.
func ForkBatches(replica *repl.Partition) []byte {
	v := replica.View()
	p := &partition{MirrorPartition: wire.MirrorPartition{ID: replica.ID()}, replica: replica, epoch: v.Epoch, position: position{end: v.End}}
	return p.forkBatches(wire.Fork{Offset: v.End}, 0)
}
