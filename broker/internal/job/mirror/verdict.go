package mirror

import (
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// A fatal error means that the copy cannot continue the source's log.
type fatal struct{ error }

func fatalf(format string, args ...any) error { return fatal{fmt.Errorf(format, args...)} }

var (
	errRecreated   = fatalf("the source topic was deleted and created again")
	errUnconfirmed = errors.New("a source broker disagrees with the copy; checking whether it is up to date")
)

// fail pauses p. A fatal error is only a suspicion until confirmVerdicts: a broker
// that is cut off from the source's controller shows an old log and old topics.
func (r *runner) fail(p *partition, err error) {
	r.rouse(p)
	if p.Fatal {
		return
	}
	if _, ok := errors.AsType[fatal](err); ok {
		p.suspicion, err = err, errUnconfirmed
	}
	p.Fatal = r.state == wire.MirrorDraining && errors.Is(err, wire.CodeDenied) // tells the waiting client
	p.Error, p.current, p.retryAt = err.Error(), false, r.Now().Mono+retryDelay
}

// confirmVerdicts settles the suspicions of one topic. One that came with a fetch
// stands if the leader that responded is still in office afterwards.
func (r *runner) confirmVerdicts() {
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
	r.coroutines.Go(func(co *task.Coro) error {
		topics, err := r.source.currentMetadata(co, topic, []string{topic})
		if err == nil && len(topics) != 1 {
			err = errOtherPartitions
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
		return errRecreated
	case p.suspicion != errRecreated && slices.ContainsFunc(t.Partitions, inOffice):
		return p.suspicion
	}
	return nil
}
