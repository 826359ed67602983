package fetch

import (
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

var errUnconfirmed = errors.New("a source broker disagrees with the copy; checking whether it is up to date")

// fail pauses p. A fatal error is only a suspicion until confirmVerdicts: a broker
// that is cut off from the source's controller shows an old log and old topics.
func (r *Fetcher) fail(p *partition, err error) {
	r.rouse(p)
	if p.Fatal {
		return
	}
	if _, ok := errors.AsType[host.Fatal](err); ok {
		p.suspicion, err = err, errUnconfirmed
	}
	p.Fatal = r.State == wire.MirrorDraining && errors.Is(err, wire.CodeDenied) // tells the waiting client
	p.Error, p.current, p.retryAt = err.Error(), false, r.Now().Mono+host.RetryDelay
}

// confirmVerdicts settles the suspicions of one topic. One that came with a fetch
// stands if the leader that responded is still in office afterwards.
func (r *Fetcher) confirmVerdicts() {
	var suspects []*partition
	for _, p := range r.awake {
		if p.suspicion != nil && !p.busy && !r.confirming && (suspects == nil || p.Topic == suspects[0].Topic) {
			suspects = append(suspects, p)
		}
	}
	if suspects == nil {
		return
	}
	r.confirming = true
	topic := suspects[0].Topic
	r.Coroutines.Go(func(co *task.Coro) error {
		topics, err := r.Upstream.CurrentMetadata(co, topic, []string{topic})
		if err == nil && len(topics) != 1 {
			err = upstream.ErrOtherPartitions
		}
		for _, p := range suspects {
			if err != nil {
				r.fail(p, fmt.Errorf("%w: %w", errUnconfirmed, err))
				p.addr = ""
			} else if verdict := p.verdict(topics[0]); verdict != nil {
				p.Fatal, p.Error = true, verdict.Error()
			} else {
				r.route(p, topics[0])
			}
			p.suspicion = nil
		}
		return nil
	}, func(error) { r.confirming = false })
}

// verdict returns what current metadata leaves of p's suspicion.
func (p *partition) verdict(t wire.TopicMeta) error {
	inOffice := func(m wire.PartitionMeta) bool { return m.Partition == p.ID.Partition && m.Epoch == p.fetchedEpoch }
	switch {
	case t.Code == wire.CodeOK && t.ID != p.SourceTopic:
		return upstream.ErrRecreated
	case p.suspicion != upstream.ErrRecreated && slices.ContainsFunc(t.Partitions, inOffice):
		return p.suspicion
	}
	return nil
}
