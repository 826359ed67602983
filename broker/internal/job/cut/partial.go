package cut

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// Marks place a cut among the source's commits. They have an entry for each shard of
// @transactions, and at least one. Empty marks mean that the cut's ties are unknown.
type Marks []txn.Mark

// Of returns a shard's mark. One that did not exist yet was empty.
func (m Marks) Of(shard int32) txn.Mark {
	if shard < 0 || int(shard) >= len(m) {
		return txn.Mark{}
	}
	return m[shard]
}

// Follow reports whether the source knows the ties between earlier and m.
func (m Marks) Follow(earlier Marks) bool {
	for n, mark := range m {
		if old := earlier.Of(int32(n)); mark.LossEpoch != old.LossEpoch || mark.Offset < old.Offset {
			return false
		}
	}
	return len(earlier) > 0 && len(m) >= len(earlier)
}

// ServesGroup reports whether the topic holds a group's retries or dead letters.
func (p *TopicPart) ServesGroup() bool { return isHandlerTopic(p.Name) }

// describe sets a response's Marks, Ties and Unavailable. They name no topic outside the scope.
func (f *findings) describe(resp *Response, s *selection) {
	resp.Marks = make(Marks, max(len(f.Marks), 1))
	for n := range resp.Marks {
		resp.Marks[n] = f.Marks[int32(n)]
	}
	if len(f.Ties)+len(f.Unavailable) == 0 {
		return
	}
	resp.Unavailable = map[wire.TopicID]string{}
	for _, id := range f.Unavailable {
		if owner := s.owner(id); owner != 0 {
			resp.Unavailable[owner] = s.image.TopicByID(owner).Name
		}
	}
	for _, tie := range f.Ties {
		var topics []wire.TopicID
		for _, id := range tie.Topics {
			if id == txn.AnyTopic || id == coord.GroupsTopic {
				topics = append(topics, id)
			} else if owner := s.owner(id); owner != 0 {
				topics = append(topics, owner)
			}
		}
		tie.Topics = Distinct(topics)
		if len(tie.Topics) > 1 || slices.Contains(tie.Topics, txn.AnyTopic) {
			resp.Ties = append(resp.Ties, tie)
		}
	}
	slices.SortStableFunc(resp.Ties, func(a, b txn.Tie) int { return cmp.Compare(a.Shard, b.Shard) })
}

// noteTies runs while the shard's commits are held.
func (h *share) noteTies(co *task.Coro, n int32, found *findings) error {
	h.unreplicated.Add(1)
	own, err := task.Await(co, func(done func(findings, error)) {
		h.s.Coordinators.Txns.Ties(n, h.scope.Base.Of(n), func(mark txn.Mark, ties []txn.Tie, err error) {
			done(findings{Marks: map[int32]txn.Mark{n: mark}, Ties: ties}, err)
		}, h.replicated)
	})
	found.add(own)
	return err
}

// leaveOutOn turns the failure of a user's partition into that of its topic alone. err may be nil.
func (h *share) leaveOutOn(p *partition, err error) {
	if err != nil {
		p.failed, h.unavailable = true, append(h.unavailable, p.id.Topic)
	}
}
