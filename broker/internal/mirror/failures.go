package mirror

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// maxFailedTopics keeps a record within the size of an item. One more stops the mirror.
const maxFailedTopics = 128

// A failedTopic is a copy that cannot continue the source's log. It stays as it is
// until it is deleted or the mirror is resumed.
type failedTopic struct {
	id        wire.TopicID
	partition int32
	reason    string
}

// failureOf returns nil for a topic that has not failed.
func (r *record) failureOf(topic wire.TopicID) *failedTopic {
	if i := slices.IndexFunc(r.failed, func(f failedTopic) bool { return f.id == topic }); i >= 0 {
		return &r.failed[i]
	}
	return nil
}

func (r *runner) copies(p *partition) bool { return r.pulls() && r.failureOf(p.ID.Topic) == nil }

func (r *record) hasFailed() bool { return r.state == wire.MirrorFailed || len(r.failed) > 0 }

// markFailed shows the stored failures in a status.
func (r *record) markFailed(partitions []wire.MirrorPartition) {
	for i := range partitions {
		p := &partitions[i]
		if f := r.failureOf(p.ID.Topic); f != nil && f.partition == p.ID.Partition {
			p.Fatal, p.Error = true, f.reason
		} else if f != nil && !p.Fatal {
			p.Error = fmt.Sprintf("stopped, because partition %d has failed", f.partition)
		}
	}
}

// recordFailures stops the topics with a fatal error, and the mirror if it has no others.
func (r *round) recordFailures(done func(error)) {
	next := r.record
	next.failed, next.failure = nil, ""
	var news []string
	for _, p := range r.status.Partitions {
		if !p.Fatal || next.failureOf(p.ID.Topic) != nil {
			continue
		}
		text := fmt.Sprintf("%s/%d: %s; to copy the topic afresh, delete it in this cluster and resume the mirror", p.Topic, p.ID.Partition, p.Error)
		if next.failed = append(next.failed, failedTopic{p.ID.Topic, p.ID.Partition, fmt.Sprintf("%.160s", p.Error)}); next.failure == "" {
			next.failure = text
		}
		if r.failureOf(p.ID.Topic) == nil && len(news) < maxFailedTopics {
			news = append(news, text)
		}
	}
	switch n := len(next.failed); {
	case len(news) == 0 && n == len(r.failed):
		done(nil)
		return
	case n > maxFailedTopics || n > 0 && n == len(r.links):
		next.state, next.failed = wire.MirrorFailed, next.failed[:min(n, maxFailedTopics)]
	case n > 1:
		next.failure += fmt.Sprintf(" (%d topics have failed)", n)
	}
	r.store(next, done, func() {
		for _, text := range news {
			r.StateChanged(r.Name, wire.MirrorFailed, text)
		}
	})
}
