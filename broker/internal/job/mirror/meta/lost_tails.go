package meta

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// lostTailShownFor is how long the status mentions a lost tail.
const lostTailShownFor = 24 * time.Hour

// A LostTail is an item of coord.LostTailTable: the records that one rewind of a copy has moved to quarantine.
// It is stored together with a new version of the mirror's record, and lasts as long as the topic.
type LostTail struct {
	Version int64 // of the record before; cuts taken up to that one have the lost records
	Time    int64 // in Unix milliseconds
	Ranges  []LostRange
}

// A LostRange is the offsets in [From, To) of a partition.
type LostRange struct {
	Partition int32
	From, To  wire.Offset
	Shared    wire.Offset // the source still has those below, so they are copied again
}

func (r LostRange) String() string {
	return fmt.Sprintf("the source lost records, so offsets %d to %d were moved to quarantine", r.From, r.To-1)
}

// Op stores t for a copy.
func (t LostTail) Op(topic wire.TopicID) coord.Op {
	b := wire.AppendVarint(wire.AppendVarint(nil, t.Version), t.Time)
	for _, r := range t.Ranges {
		b = AppendOffsets(b, []wire.Offset{wire.Offset(r.Partition), r.From, r.To - r.From, r.Shared - r.From})
	}
	return coord.Op{Table: coord.LostTailTable, Key: fmt.Sprintf("%s%019d", TopicPrefix(topic), t.Version), Value: b}
}

func readLostTail(value []byte) LostTail {
	r := wire.NewReader(value)
	t := LostTail{Version: r.Varint(), Time: r.Varint()}
	for r.Err() == nil && r.Left() > 0 {
		partition, from := int32(r.Varint()), wire.Offset(r.Varint())
		t.Ranges = append(t.Ranges, LostRange{partition, from, from + wire.Offset(r.Varint()), from + wire.Offset(r.Varint())})
	}
	return t
}

// LostTails returns those of each copy, oldest first.
func LostTails(image *coord.Image) map[wire.TopicID][]LostTail {
	all := map[wire.TopicID][]LostTail{}
	for item := range image.Items(coord.LostTailTable, "") {
		id, _ := SplitKey(item.Key)
		all[id] = append(all[id], readLostTail(item.Value))
	}
	return all
}

// ShowLostTails adds the recent ones to the status of a running mirror, unless they would hide an error.
func ShowLostTails(image *coord.Image, status *wire.MirrorStatus, now int64) {
	if status.State != wire.MirrorRunning || status.Problem() != "" {
		return
	}
	notes := map[wire.PartitionID]string{}
	for topic, tails := range LostTails(image) {
		for _, t := range tails {
			if now-t.Time > lostTailShownFor.Milliseconds() {
				continue
			}
			for _, r := range t.Ranges {
				at := time.UnixMilli(t.Time).UTC().Format(time.RFC3339)
				notes[wire.PartitionID{Topic: topic, Partition: r.Partition}] = fmt.Sprintf("%v at %s; copying continues", r, at)
			}
		}
	}
	for i, p := range status.Partitions {
		status.Partitions[i].Error = notes[p.ID]
	}
}
