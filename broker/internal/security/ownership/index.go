package ownership

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/handlertopic"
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
	topics  map[string]*owner
	txnIDs  map[string][]*owner // by prefix, which very long names can share
	copies  map[string]copied
	letters []wire.TopicID

	holders []holder
	names   []string // of the retry and dead-letter topics
	inputs  inputs
	stored  *atomic.Bool // Unrecorded has found nothing, for these inputs
}

// A Revision is equal for indexes that NewIndex has derived from each other without a change.
type Revision struct{ build *atomic.Bool }

// Revision keeps no index in memory. x may be nil.
func (x *Index) Revision() Revision {
	if x == nil {
		return Revision{}
	}
	return Revision{x.stored}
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

// NewIndex returns the index of an image. old may be nil, or of any image. Unless something
// relevant differs between the two, the work follows only their differences.
func NewIndex(image *coord.Image, old *Index) *Index {
	if old != nil && old.inputs.sameIn(image) {
		x := *old
		x.inputs.image = image
		return &x
	}
	all := topicNames(image.Topics())
	deadLetters := all.withPrefix(deadLetterPrefix)
	x := &Index{names: slices.Concat(deadLetters, all.withPrefix(retryPrefix)), stored: new(atomic.Bool)}
	x.inputs, x.holders = readInputs(image)
	x.topics, x.txnIDs = map[string]*owner{}, map[string][]*owner{}
	for _, name := range deadLetters {
		o := &owner{group: strings.TrimPrefix(name, deadLetterPrefix)}
		for item := range image.Items(Table, name+"/") {
			if o.group, o.recorded = string(item.Value), true; item.Key != name+"/" {
				o.sources = append(o.sources, item.Key[len(name)+1:])
			}
		}
		o.sources = append(o.sources, all.sourcesOf(o.group)...) // older clients record nothing
		slices.Sort(o.sources)
		o.sources = slices.Compact(o.sources)
		x.add(o)
	}
	x.findCopies(image)
	return x
}

func (x *Index) add(o *owner) {
	prefix := handlertopic.TxnPrefix(o.group)
	x.topics[wire.DeadLetterTopic(o.group)], x.txnIDs[prefix] = o, append(x.txnIDs[prefix], o)
	for _, source := range o.sources {
		x.topics[wire.RetryTopic(o.group, source)] = &owner{o.group, []string{source}, o.recorded}
	}
}

// SourcesOf returns the topics for which a group has a retry topic. topics is sorted by name.
func SourcesOf(topics []*coord.Topic, group string) []string {
	return topicNames(topics).sourcesOf(group)
}

// sourcesOf returns the topics for which a group has a retry topic. The hash that ends
// its name is the proof.
func (all topicNames) sourcesOf(group string) (sources []string) {
	prefix := withoutHash(wire.RetryTopic(group, ""))
	for _, name := range all.withPrefix(prefix) {
		start := withoutHash(name[len(prefix):])
		owns := func(source string) bool { return wire.RetryTopic(group, source) == name }
		if owns(start) {
			sources = append(sources, start)
		} else if longer := all.withPrefix(start); slices.ContainsFunc(longer, owns) { // the name was cut
			sources = append(sources, longer[slices.IndexFunc(longer, owns)])
		}
	}
	return sources
}

func withoutHash(name string) string { return name[:max(strings.LastIndexByte(name, '.'), 0)] }
