package dataplane

import (
	"github.com/teralog/teralog/wire"
)

// trimTaken applies Fetch.Taken to the partitions of delay topics. It follows locate, because only
// a position that has passed its checks shows that these are the records which the coordinator saw.
func (f *Fetch) trimTaken() {
	d, image := f.plane, f.plane.Image()
	for i, q := range f.Positions {
		r, topic := &f.Results[i], image.TopicByID(q.Topic)
		checked := q.LastEpoch != wire.NoEpoch && (r.Code == wire.CodeOK || r.Code == wire.CodeCorrupt)
		if !checked || q.Offset <= r.LogStart || topic == nil || topic.Config.DelayTarget == "" {
			continue
		}
		if d.CheckTrim == nil || d.CheckTrim(topic, partitionOf(q)) == nil {
			f.partitions[i].Trim(q.Offset, func(wire.Offset, error) {}) // a later fetch tries again
		}
	}
}
