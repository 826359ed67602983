package ownership

import (
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// Table holds the group's name under "dead-letter topic/", and under "dead-letter
// topic/source topic" for each source. Letters outlive their retry topic.
const Table = "handler.owners"

// An owner is a group, and the topics whose records a resource may hold.
type owner struct {
	group    string
	sources  []string
	recorded bool // else the group is a guess from the topic's name, and grants nothing
}

// An Index is the ownership in one image. It is immutable.
type Index struct {
	image    *coord.Image
	revision Revision

	names   cow.Map[string, bool] // the visible topics that are searchable
	holders cow.Map[wire.TopicID, holder]
	owned   relation[*owner]   // from a dead-letter topic to its group's topics
	txnIDs  relation[*owner]   // likewise to the prefix of its ids, which very long names can share
	shown   relation[[]string] // from a retry or delay topic to the topics whose origins it shows
	direct  relation[bool]     // from a topic to its direct origins
	copies  cow.Map[string, *copied]

	// What a topic's entries depend on, besides itself, its items and the relations above.
	searched relation[bool] // prefixes of names
	watched  relation[bool] // whole tables, and a creationKey
	tables   []string       // all that have been watched

	// Where the tables are out of date.
	abandoned  cow.Map[string, bool]       // "topic/" for records in Table without that topic
	voided     cow.Map[string, bool]       // "topic/" for void items in OriginTable
	incomplete cow.Map[wire.TopicID, bool] // holders that lack items there
}

// A Revision is equal for indexes that NewIndex has derived from each other without a change.
type Revision struct{ build *byte }

// Revision keeps no index in memory. x may be nil.
func (x *Index) Revision() Revision {
	if x == nil {
		return Revision{}
	}
	return x.revision
}

// topicNames lists the topics in order.
type topicNames []*coord.Topic

func (all topicNames) withPrefix(prefix string) (names []string) {
	i, _ := slices.BinarySearchFunc(all, prefix, func(t *coord.Topic, name string) int { return strings.Compare(t.Name, name) })
	for ; i < len(all) && strings.HasPrefix(all[i].Name, prefix); i++ {
		names = append(names, all[i].Name)
	}
	return names
}

const retryPrefix, deadLetterPrefix = "_retry.", "_dlq."

// A search returns the visible topics with a prefix, in order. It may omit those that are not searchable.
type search func(prefix string) []string

// searchable holds for a handler's topics, and for names so long that a retry topic has only their start.
func searchable(name string) bool {
	return wire.IsRetryTopic(name) || wire.IsDeadLetterTopic(name) || len(name) >= maxSourcePart
}

func (x *Index) withPrefix(prefix string) (names []string) {
	for name := range cow.From(x.names, prefix) {
		if !strings.HasPrefix(name, prefix) {
			break
		}
		names = append(names, name)
	}
	return names
}

// ownerOf returns the owner of a retry or dead-letter topic, or nil.
func (x *Index) ownerOf(topic string) (last *owner) {
	for _, o := range x.owned.to(topic) {
		last = o
	}
	return last
}

// readOwner returns the owner of a dead-letter topic, or nil if clients see no such topic.
func readOwner(image *coord.Image, name string, find search) *owner {
	if image.Topic(name) == nil {
		return nil
	}
	o := &owner{group: strings.TrimPrefix(name, deadLetterPrefix)}
	for item := range image.Items(Table, name+"/") {
		if o.group, o.recorded = string(item.Value), true; item.Key != name+"/" {
			o.sources = append(o.sources, item.Key[len(name)+1:])
		}
	}
	o.sources = append(o.sources, sourcesOf(o.group, find)...) // older clients record nothing
	slices.Sort(o.sources)
	o.sources = slices.Compact(o.sources)
	return o
}

// setOwner returns the topics whose owner may have changed. o may be nil.
func (x *Index) setOwner(deadLetters string, o *owner) []string {
	topics, txnIDs := map[string]*owner{}, map[string]*owner{}
	if o != nil {
		topics[wire.DeadLetterTopic(o.group)], txnIDs[handlertopic.TxnPrefix(o.group)] = o, o
		for _, source := range o.sources {
			topics[wire.RetryTopic(o.group, source)] = &owner{o.group, []string{source}, o.recorded}
		}
	}
	x.txnIDs.set(deadLetters, txnIDs)
	return x.owned.set(deadLetters, topics)
}

// SourcesOf returns the topics for which a group has a retry topic. topics is sorted by name.
func SourcesOf(topics []*coord.Topic, group string) []string {
	return sourcesOf(group, topicNames(topics).withPrefix)
}

// sourcesOf returns the topics for which a group has a retry topic. The hash that ends
// its name is the proof.
func sourcesOf(group string, find search) (sources []string) {
	prefix := withoutHash(wire.RetryTopic(group, ""))
	for _, name := range find(prefix) {
		start := withoutHash(name[len(prefix):])
		owns := func(source string) bool { return wire.RetryTopic(group, source) == name }
		if owns(start) {
			sources = append(sources, start)
		} else if len(start) == maxSourcePart { // the name may have been cut
			longer := find(start)
			if i := slices.IndexFunc(longer, owns); i >= 0 {
				sources = append(sources, longer[i])
			}
		}
	}
	return sources
}

func withoutHash(name string) string { return name[:max(strings.LastIndexByte(name, '.'), 0)] }
