package mirror

import (
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// maxFailedTopics keeps a record within the size of an item. One more stops the mirror.
const maxFailedTopics = 128

// A failedCopy is a copy that cannot continue the source's log. It stays as it is
// until it is deleted or the mirror is resumed. Of a Kafka source it is one partition,
// and otherwise the whole topic.
type failedCopy struct {
	id        wire.TopicID
	partition int32
	reason    string
}

// failureOf returns nil for a partition that has not been stopped.
func (r *record) failureOf(id wire.PartitionID) *failedCopy {
	stops := func(f failedCopy) bool { return f.id == id.Topic && (f.partition == id.Partition || !r.FromKafka()) }
	if i := slices.IndexFunc(r.failed, stops); i >= 0 {
		return &r.failed[i]
	}
	return nil
}

func (r *runner) copies(p *partition) bool { return r.pulls() && r.failureOf(p.ID) == nil }

func (r *record) hasFailed() bool { return r.state == wire.MirrorFailed || len(r.failed) > 0 }

// markFailed shows the stored failures in a status.
func (r *record) markFailed(partitions []wire.MirrorPartition) {
	for i := range partitions {
		p := &partitions[i]
		if f := r.failureOf(p.ID); f != nil && f.partition == p.ID.Partition {
			p.Fatal, p.Error = true, f.reason
		} else if f != nil && !p.Fatal {
			p.Error = fmt.Sprintf("stopped, because partition %d has failed", f.partition)
		}
	}
}

// recordFailures stops the topics with a fatal error, and the mirror if it has no others.
func (r *round) recordFailures(co *task.Coro) error {
	next := r.record
	next.failed, next.failure = nil, ""
	var news []string
	for _, p := range r.status.Partitions {
		if !p.Fatal || next.failureOf(p.ID) != nil {
			continue
		}
		text := fmt.Sprintf("%s/%d: %s; %s", p.Topic, p.ID.Partition, p.Error, remedy(p.Error))
		if next.failed = append(next.failed, failedCopy{p.ID.Topic, p.ID.Partition, fmt.Sprintf("%.160s", p.Error)}); next.failure == "" {
			next.failure = text
		}
		if r.failureOf(p.ID) == nil && len(news) < maxFailedTopics {
			news = append(news, text)
		}
	}
	units, unit := len(r.links), "topics"
	if r.FromKafka() {
		units, unit = r.total, "partitions"
	}
	switch n := len(next.failed); {
	case len(news) == 0 && n == len(r.failed) && (n == 0 || r.failure != ""):
		return nil
	case n > maxFailedTopics || n > 0 && n == units:
		next = next.halted()
	case n > 1:
		next.failure += fmt.Sprintf(" (%d %s have failed)", n, unit)
	}
	return r.store(co, next, wire.MirrorFailed, news...)
}

// remedy goes by the text, which is all that a partition's leader reports.
func remedy(failure string) string {
	if _, ok := kafkasource.Splittable(failure); ok {
		return "`teralog mirror accept-gaps` leaves out only the records that cannot be stored"
	}
	if strings.Contains(failure, "cannot be stored") {
		return "resume the mirror once the source has deleted that batch"
	}
	return "to copy the topic afresh, delete it in this cluster and resume the mirror"
}
