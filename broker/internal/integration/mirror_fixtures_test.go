package integration

import (
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// The functions of this file stop a mirror between two of its steps.

// beginMove returns the command that ends a drain which has found delayed records.
func beginMove(image *coord.Image, name string) coord.Command {
	item, _ := image.Get(meta.MirrorsTable, name)
	rec := meta.ReadRecord(item).Drained(true, false)
	return coord.Put{Ops: []coord.Op{rec.Op()}}
}

// land returns the command with which a recovery rewinds a topic after its scan.
func land(image *coord.Image, name, topic string, to ...wire.Offset) coord.Command {
	item, _ := image.Get(meta.MirrorsTable, name)
	t, on := image.Topic(topic), meta.Recovered{MirrorCutTopic: wire.MirrorCutTopic{Time: 1, CopyEnds: to, StableEnds: to}}
	return coord.MirrorTopic{ID: t.ID, Rewind: to, Link: on.Op(meta.ReadRecord(item).ID, t)}
}

// interruptActivation returns a command that ends a recovery as if it had not yet stored the end of a topic's activation.
func interruptActivation(image *coord.Image, name, topic string) coord.Command {
	rec, _, _ := meta.Altered(image, &wire.AlterMirrorRequest{Action: wire.MirrorPromoteWithoutCut, Spec: wire.MirrorSpec{Name: name}}, nil)
	on, _ := meta.RecoveredOf(image, rec.ID, image.Topic(topic))
	on.Activating = true
	return coord.Put{Ops: []coord.Op{rec.Op(), on.Op(rec.ID, image.Topic(topic))}}
}

// changeCopies returns a request in the checkpointer's name.
func changeCopies(image *coord.Image, name string, change delay.CopyChange) *wire.MirrorCutRequest {
	item, _ := image.Get(meta.MirrorsTable, name)
	epoch := image.Partition(meta.StorePartition).LeaderEpoch
	return cut.NewRequest(checkpoint.Actions, checkpoint.CopiesRequest{Address: checkpoint.Address{Mirror: name, Version: item.Version, Epoch: epoch}, Change: change})
}

// forkMarkers returns the first few abort markers that a promotion would append to a replica.
func forkMarkers(replica *repl.Partition, markers int) (data []byte) {
	v := replica.View()
	for n, t := range v.Log.OpenTxns()[:markers] {
		b := wire.Marker{Producer: t.Producer, Epoch: t.Epoch, Number: int64(-n - 1)}.Batch(replica.ID(), v.Log.LastAppendTime())
		b.Stamp(v.End+wire.Offset(n), v.Epoch, v.Log.LastAppendTime(), false)
		data = append(data, b...)
	}
	return data
}
