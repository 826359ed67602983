package meta

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/wire"
)

// MaxFailedTopics keeps a record within the size of an item. One more stops the mirror.
const MaxFailedTopics = 128

// A FailedCopy is a copy that cannot continue the source's log. It stays as it is
// until it is deleted or the mirror is resumed. Of a Kafka source it is one partition,
// and otherwise the whole topic.
type FailedCopy struct {
	ID        wire.TopicID
	Partition int32
	Reason    string
}

// FailureOf returns nil for a partition that has not been stopped.
func (r *Record) FailureOf(id wire.PartitionID) *FailedCopy {
	stops := func(f FailedCopy) bool { return f.ID == id.Topic && (f.Partition == id.Partition || !r.FromKafka()) }
	if i := slices.IndexFunc(r.FailedCopies, stops); i >= 0 {
		return &r.FailedCopies[i]
	}
	return nil
}

// HasFailed reports whether the mirror or one of its topics has stopped.
func (r *Record) HasFailed() bool { return r.State == wire.MirrorFailed || len(r.FailedCopies) > 0 }

// MarkFailed shows the stored failures in a status.
func (r *Record) MarkFailed(partitions []wire.MirrorPartition) {
	for i := range partitions {
		p := &partitions[i]
		if f := r.FailureOf(p.ID); f != nil && f.Partition == p.ID.Partition {
			p.Fatal, p.Error = true, f.Reason
		} else if f != nil && !p.Fatal {
			p.Error = fmt.Sprintf("stopped, because partition %d has failed", f.Partition)
		}
	}
}

// Splittable reports whether the copy can go on by leaving out records of one batch.
func (f FailedCopy) Splittable() bool {
	_, ok := kafkasource.Splittable(f.Reason)
	return ok
}
