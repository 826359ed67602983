package cut

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// noteMetadata tells the feed of changes that no replica has to show: a leader that has not begun
// yet, whose predecessor may have written more, and the start of a tiered log.
func (s *Service) noteMetadata(image *coord.Image) {
	note := func(id wire.PartitionID) {
		if p := image.Partition(id); p != nil && p.Leader == s.Node.ID() && id.Topic >= wire.FirstUserTopic {
			s.Coordinators.Changes.Note(id.Topic)
		}
	}
	for c := range image.Changes(s.followed) {
		note(c.ID)
	}
	for id := range tier.Changed(s.followed, image) {
		note(id)
	}
	s.followed = image
}

// changedSince returns the share's topics whose logs may have changed here, and the feed's position.
func (h *share) changedSince(at peer.FeedPosition) ([]wire.TopicID, peer.FeedPosition) {
	resp := h.s.Coordinators.Changes.Since(&peer.ChangesRequest{Feed: at.Feed, Position: at.Position, Records: true})
	topics := slices.DeleteFunc(resp.Topics, func(id wire.TopicID) bool { return !h.topics.Has(id) })
	return topics, peer.FeedPosition{Feed: resp.Feed, Position: resp.Position}
}

// unsurveyed returns the partitions of some topics that this broker leads, and the share lacks.
func (h *share) unsurveyed(topics []wire.TopicID) (all []leadership) {
	for l := range leaderships(h.image, Distinct(topics)) {
		if l.leader == h.s.Node.ID() && h.byID[l.id] == nil {
			all = append(all, l)
		}
	}
	return all
}

// addLate adds the partitions that had not changed at the survey, but have now or are due to get a release.
// They keep their starts. The next cut continues from the survey, so it has those.
func (h *share) addLate(releases []wire.Batch) {
	topics, _ := h.changedSince(h.surveyed)
	if mem.Mutant("cut misses writes after its survey") {
		topics = nil
	}
	for _, b := range releases {
		topics = append(topics, b.Topic())
	}
	for _, l := range h.unsurveyed(topics) {
		p := &partition{leadership: l, replica: h.s.Node.Set().Replica(l.id), at: End{Partition: l.id.Partition, Start: -1}}
		h.partitions, h.byID[l.id] = append(h.partitions, p), p
	}
}
