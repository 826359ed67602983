package mirror

import (
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

var Rewind = rewind

// ForkBatches returns what a promotion would now append to a replica.
func ForkBatches(replica *repl.Partition) []byte {
	v := replica.View()
	p := &partition{MirrorPartition: wire.MirrorPartition{ID: replica.ID()}, replica: replica, epoch: v.Epoch, position: position{end: v.End}}
	return p.forkBatches(wire.Fork{Offset: v.End}, 0)
}
