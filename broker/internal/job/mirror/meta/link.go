package meta

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A Link ties a local topic to the source topic of the same name.
type Link struct {
	Mirror string
	Source wire.TopicID
	Starts []wire.Offset // until the promotion: the source's first offsets when the link was made
	Local  wire.TopicID  // set by the promotion, like forks
	Forks  []wire.Offset // by partition

	VoidsDelays delay.Void // stored in place of local, since no user's topic has so low an id

	Topic   *coord.Topic // not stored
	Version int64        // of the item
}

// Promoted reports whether the topic has become writable.
func (l Link) Promoted() bool { return l.Local != 0 }

// Op stores l unconditionally.
func (l Link) Op(topic string) coord.Op {
	local := cmp.Or(l.Local, wire.TopicID(l.VoidsDelays))
	b := wire.Append64(wire.Append64(wire.AppendString(nil, l.Mirror), l.Source), local)
	offsets := l.Starts
	if l.Promoted() {
		offsets = l.Forks
	}
	return coord.Op{Table: LinksTable, Key: topic, Value: AppendOffsets(b, offsets)}
}

// Update stores a link that was read, unless its item has changed since.
func (l Link) Update() coord.Op {
	op := l.Op(l.Topic.Name)
	op.Expect = l.Version
	return op
}

// ReadLink returns false if the link's topic has been deleted, or is in the trash.
func ReadLink(image *coord.Image, item coord.Item) (Link, bool) {
	return readLink(item, image.Topic(item.Key))
}

func readLink(item coord.Item, t *coord.Topic) (l Link, ok bool) {
	r := wire.NewReader(item.Value)
	l = Link{Mirror: r.String(), Source: wire.TopicID(r.U64()), Local: wire.TopicID(r.U64()), Topic: t, Version: item.Version}
	if l.Local < wire.FirstUserTopic {
		l.Local, l.VoidsDelays = 0, delay.Void(l.Local)
	}
	if l.Promoted() {
		l.Forks = ReadOffsets(r)
	} else {
		l.Starts = ReadOffsets(r)
	}
	return l, l.Topic != nil && (l.Topic.ID == l.Local || !l.Promoted() && l.Topic.Config.Mirror == coord.MirrorTarget)
}

// LinksOf returns a mirror's topics by name.
func LinksOf(image *coord.Image, mirror string) []Link { return linksOf(image, mirror, image.Topic) }

// StoredLinksOf is LinksOf with the topics in the trash.
func StoredLinksOf(image *coord.Image, mirror string) []Link {
	return linksOf(image, mirror, image.AnyTopic)
}

func linksOf(image *coord.Image, mirror string, topic func(name string) *coord.Topic) (all []Link) {
	for item := range image.Items(LinksTable, "") {
		if l, ok := readLink(item, topic(item.Key)); ok && l.Mirror == mirror {
			all = append(all, l)
		}
	}
	return all
}

// FindLink is ReadLink for the item of a topic.
func FindLink(image *coord.Image, topic string) (Link, bool) {
	item, _ := image.Get(LinksTable, topic)
	return ReadLink(image, item)
}

// LinkOf returns a topic's link if it belongs to that mirror.
func LinkOf(image *coord.Image, mirror, topic string) (Link, bool) {
	l, ok := FindLink(image, topic)
	return l, ok && l.Mirror == mirror
}

// RewoundLinks returns the topics that a mirror has taken over in a failback, and still copies.
func RewoundLinks(image *coord.Image, mirror string) []Link {
	return slices.DeleteFunc(LinksOf(image, mirror), func(l Link) bool {
		epoch, _ := image.Rewind(wire.PartitionID{Topic: l.Topic.ID})
		return epoch == 0 || l.Promoted()
	})
}

// UnknownProgress describes a partition whose leader has not reported.
func (l Link) UnknownProgress(n int) wire.MirrorPartition {
	return wire.MirrorPartition{Topic: l.Topic.Name, ID: wire.PartitionID{Topic: l.Topic.ID, Partition: int32(n)}, SourceTopic: l.Source,
		End: -1, SourceEnd: -1, LagMillis: -1}
}
