package console

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Related tells a timeline where else a topic's records may be, and how far its groups have read.
// It leaves out what the caller may not see.
type Related struct {
	Topics     []relatedTopic `json:"topics"`
	Groups     []relatedGroup `json:"groups"`
	Resume     string         `json:"resume,omitempty"` // asks for further groups
	Incomplete bool           `json:"incomplete"`       // a coordinator did not respond
}

type relatedTopic struct {
	Name string `json:"name"`
	Kind string `json:"kind"` // delay, invalid, retry or dead-letter
}

type relatedGroup struct {
	Name            string `json:"name"`
	RetryTopic      string `json:"retry_topic"`
	DeadLetterTopic string `json:"dead_letter_topic"`

	// What it has committed in the partitions that were asked for.
	Offsets      map[int32]wire.Offset `json:"offsets"`
	RetryOffsets map[int32]wire.Offset `json:"retry_offsets"`
}

// listRelated answers /api/lookup/related. Without a partition it lists no groups.
func (b *Broker) listRelated(q *Query) (any, error) {
	partitions := map[int32]bool{}
	for _, text := range q.values["partition"] {
		p, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			q.fail("partition is %q; expected a whole number not below 0", text)
		}
		partitions[int32(p)] = true
	}
	t, err := b.topic(q)
	if err != nil {
		return nil, err
	}
	page := &Related{Groups: []relatedGroup{}}
	page.Topics = slices.DeleteFunc(b.relatedTopics(b.Image(), t.Name), func(t relatedTopic) bool { return !q.mayRead(t.Name) })
	if len(partitions) > 0 {
		b.addGroups(q, page, t, partitions)
	}
	return page, nil
}

func (q *Query) mayRead(topic string) bool {
	return q.Caller.May(wire.OpDescribe, wire.ResourceTopic, topic) && q.Caller.May(wire.OpRead, wire.ResourceTopic, topic)
}

// relatedTopics goes by names and origins, since a handler's topics outlive its group and each other.
// Both can be uncertain, so only a record's history says for sure where it came from.
func (b *Broker) relatedTopics(image *coord.Image, source string) []relatedTopic {
	related, owners := []relatedTopic{}, b.Owners(image)
	for _, t := range image.Topics() {
		_, rest, _ := strings.Cut(t.Name, ".")
		switch {
		case t.Config.DelayTarget == source:
			related = append(related, relatedTopic{t.Name, "delay"})
			if invalid := t.Name + coord.InvalidDelaysSuffix; image.Topic(invalid) != nil {
				related = append(related, relatedTopic{invalid, "invalid"})
			}
		case wire.IsRetryTopic(t.Name):
			if strings.HasSuffix(hashedName.ReplaceAllString(rest, ""), fmt.Sprintf(".%.120s", source)) {
				related = append(related, relatedTopic{t.Name, "retry"})
			}
		case wire.IsDeadLetterTopic(t.Name) && t.Name != source:
			if origins := owners.Origins(t.Name); slices.Contains(origins, source) || slices.Contains(origins, wire.Wildcard) {
				related = append(related, relatedTopic{t.Name, "dead-letter"})
			}
		}
	}
	return related
}

func (b *Broker) addGroups(q *Query, page *Related, t *coord.Topic, partitions map[int32]bool) {
	var all []Group
	all, page.Incomplete = b.groupsFor(q.ops)
	all = slices.DeleteFunc(all, func(g Group) bool { return g.Name < q.Text("resume") })
	deadline := b.Now().Mono + maxLookupTime
	for i, g := range all {
		if i > 0 && (b.Now().Mono > deadline || len(page.Groups) == maxGroupRows || q.Context().Err() != nil) {
			page.Resume = g.Name
			return
		}
		d, err := b.describeGroup(q, g.Name)
		if err != nil {
			page.Incomplete = page.Incomplete || !errors.Is(err, wire.CodeUnknownGroup)
			continue
		}
		if !slices.ContainsFunc(d.Partitions, func(p wire.GroupPartition) bool { return p.ID.Topic == t.ID }) {
			continue
		}
		row := relatedGroup{g.Name, wire.RetryTopic(g.Name, t.Name), wire.DeadLetterTopic(g.Name), map[int32]wire.Offset{}, map[int32]wire.Offset{}}
		for _, p := range d.Partitions {
			switch {
			case !partitions[p.ID.Partition]:
			case p.ID.Topic == t.ID:
				row.Offsets[p.ID.Partition] = p.Offset
			case p.Topic == row.RetryTopic:
				row.RetryOffsets[p.ID.Partition] = p.Offset
			}
		}
		page.Groups = append(page.Groups, row)
	}
}
