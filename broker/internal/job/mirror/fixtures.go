package mirror

import (
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// The functions of this file let the integration tests stop a mirror between two of its steps.
// The broker calls none of them.

// BeginMove returns the command that ends a drain which has found delayed records.
func BeginMove(image *coord.Image, name string) coord.Command {
	item, _ := image.Get(mirrorsTable, name)
	rec := readRecord(item).drained(true, false)
	return coord.Put{Ops: []coord.Op{rec.op()}}
}

// ForkBatches returns what a promotion would now append to a replica.
func ForkBatches(replica *repl.Partition) []byte {
	v := replica.View()
	p := &partition{MirrorPartition: wire.MirrorPartition{ID: replica.ID()}, replica: replica, epoch: v.Epoch, position: position{end: v.End}}
	return p.forkBatches(wire.Fork{Offset: v.End}, 0)
}

// Land returns the command with which a landing rewinds a topic after its scan.
func Land(image *coord.Image, name, topic string, to ...wire.Offset) coord.Command {
	item, _ := image.Get(mirrorsTable, name)
	t, on := image.Topic(topic), landed{MirrorCutTopic: wire.MirrorCutTopic{Time: 1, CopyEnds: to, StableEnds: to}}
	return coord.MirrorTopic{ID: t.ID, Rewind: to, Link: on.op(readRecord(item).id, t)}
}

// InterruptActivation returns a command that ends a landing as if it had not yet stored the end of a topic's activation.
func InterruptActivation(image *coord.Image, name, topic string) coord.Command {
	rec, _, _ := altered(image, &wire.AlterMirrorRequest{Action: wire.MirrorPromoteWithoutCut, Spec: wire.MirrorSpec{Name: name}}, nil)
	on, _ := landedOf(image, rec.id, image.Topic(topic))
	on.activating = true
	return coord.Put{Ops: []coord.Op{rec.op(), on.op(rec.id, image.Topic(topic))}}
}

// ChangeCopies returns a request in the keeper's name.
func ChangeCopies(image *coord.Image, name string, change delay.CopyChange) *wire.MirrorCutRequest {
	item, _ := image.Get(mirrorsTable, name)
	epoch := image.Partition(storePartition).LeaderEpoch
	return cut.NewRequest(actCopies, order{Mirror: name, Version: item.Version, Epoch: epoch, Change: change})
}
