package coord

import (
	"cmp"
	"iter"
	"slices"
	"sync"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// The bounds of the metadata, inclusive. Deleted topics count until their files
// are gone.
const (
	MaxTopicPartitions   = 10_000    // partitions of one topic
	MaxPartitions        = 100_000   // replicas on one broker
	MaxClusterPartitions = 1_000_000 // partitions of all topics
	MaxBrokers           = 4096
	MaxRequests          = 4096 // request ids remembered, newest first
)

// A Topic is a topic as metadata knows it. It is immutable; a change makes a
// new one.
type Topic struct {
	Name       string
	ID         wire.TopicID
	Created    int64            // stamp-clock milliseconds
	Settings   []wire.Setting   // those set explicitly, ascending by key
	Config     TopicConfig      // what they mean, defaults filled in
	Partitions []PartitionPlace // by partition number; a summary of States
	States     []*Partition     // by partition number

	// Growths records the last times that partitions were added, oldest first.
	Growths []wire.Growth

	// PurgeAt is when a topic in the trash is deleted for good, in stamp-clock
	// milliseconds; 0 for all other topics.
	PurgeAt int64
	// Holders lists the brokers that may still have files of a deleted topic.
	Holders []wire.NodeID

	// chosenMinISR says that a user set min.insync.replicas. Otherwise the
	// controller adjusts it; see dueMinISR.
	chosenMinISR bool
	// chosenReplicas says that a user set the replication factor. Otherwise the
	// controller raises it as brokers join; see Image.GrowsReplicas.
	chosenReplicas bool

	inherited    []wire.Setting // the defaults that Config was derived with
	safeDefaults bool           // Config was derived at feature.SafeTopicDefaults or above
}

// Internal reports whether the topic belongs to the brokers rather than a user.
func (t *Topic) Internal() bool { return t.ID < wire.FirstUserTopic }

// Trashed reports whether the topic is in the trash: brokers keep replicating
// it, but clients cannot see it.
func (t *Topic) Trashed() bool { return t.PurgeAt != 0 }

func (t *Topic) visible() bool { return t != nil && !t.Internal() && !t.Trashed() }

// A PartitionPlace says which broker leads a partition and where its files are.
type PartitionPlace struct {
	Leader wire.NodeID
	Epoch  wire.Epoch // leader epoch, from 0
	Dir    wire.UUID  // the leader's data directory, or the first replica's
}

// An Image is the whole metadata after one entry of the metadata log. It is
// immutable, so anyone may read it without a lock, and so is all it returns.
// Successive images share what did not change.
type Image struct {
	version      wire.Offset // of the last entry applied, -1: none
	level        Level
	topics       cow.Map[wire.TopicID, *Topic]
	deleted      cow.Map[wire.TopicID, *Topic]
	brokers      cow.Map[wire.NodeID, *Broker]
	retired      []wire.UUID   // metadata directories of decommissioned brokers, oldest first
	voters       []wire.NodeID // as set by SetVoters; empty: automatic
	tables       cow.Map[string, *table]
	itemVersion  int64           // the newest Item.Version
	nextProducer wire.ProducerID // the first id no block holds
	requests     []*request      // oldest first

	// Derived from the fields above.
	names           cow.Map[string, wire.TopicID]
	requestIDs      cow.Map[string, *request]
	partitions      int                        // of topics and deleted
	hosted          cow.Map[string, int]       // replicas by directory id
	loads           cow.Map[wire.NodeID, Load] // by broker
	owned           cow.Map[string, int]       // partitions by owner
	definitionBytes int                        // of topics and deleted, without their partitions; in a draft, as of its origin
	redefined       wire.Offset                // see DefinitionsVersion
	listed          *topicList
	defaults        []wire.Setting           // of defaultsTable
	demotions       map[wire.NodeID]Demotion // of demotionTable; replaced as a whole
}

// A topicList caches the result of Topics.
type topicList struct {
	once   sync.Once
	topics []*Topic
}

// A Load counts a broker's partitions.
type Load struct {
	Replicas  int
	Leaders   int
	Preferred int // partitions whose preferred leader it is
}

// A request remembers a command that was applied, so that it is applied once
// however often it is sent.
type request struct {
	id     wire.UUID
	sum    uint32       // checksum of the command: the id must not come with another one
	topic  wire.TopicID // its result
	offset wire.Offset  // of its entry
}

var emptyImage = &Image{version: -1, level: firstLevel, nextProducer: 1}

// Version returns the offset of the last metadata entry in the image, -1 if
// there is none.
func (i *Image) Version() wire.Offset { return i.version }

// OwnedPartitions counts the partitions of a user's topics, including those in the trash.
func (i *Image) OwnedPartitions(user string) int { return cow.Get(i.owned, user) }

// Owners yields each user who owns a topic, with its OwnedPartitions. The empty name stands for no owner.
func (i *Image) Owners() iter.Seq2[string, int] { return cow.From(i.owned, "") }

// DefinitionsVersion returns a number that changes when a topic is created, deleted, altered or grown,
// but not with its leaders and replicas. It can be compared only among the images of one Coord.
func (i *Image) DefinitionsVersion() wire.Offset { return cmp.Or(i.redefined, i.version+1) }

// Topics returns the topics that clients see, ascending by name.
func (i *Image) Topics() []*Topic {
	if i.listed == nil {
		return nil
	}
	i.listed.once.Do(func() {
		for id := range cow.Values(i.names) {
			if t := cow.Get(i.topics, id); t.visible() {
				i.listed.topics = append(i.listed.topics, t)
			}
		}
	})
	return i.listed.topics
}

// AllTopics yields the topics in order of their ids, including internal ones
// and those in the trash.
func (i *Image) AllTopics() iter.Seq[*Topic] { return cow.Values(i.topics) }

// Topic returns the topic that clients see under that name, or nil.
func (i *Image) Topic(name string) *Topic {
	if t := i.AnyTopic(name); t.visible() {
		return t
	}
	return nil
}

// AnyTopic is Topic, but also finds internal topics and those in the trash.
func (i *Image) AnyTopic(name string) *Topic { return cow.Get(i.topics, cow.Get(i.names, name)) }

// TopicByID returns the topic with that id, nil if there is none or it was
// deleted. It also finds internal topics and those in the trash.
func (i *Image) TopicByID(id wire.TopicID) *Topic { return cow.Get(i.topics, id) }

// Resolve returns the topic that holds the partition. The error is
// TOPIC_RECREATED if the id names no topic or one in the trash, and
// UNKNOWN_PARTITION if the topic has no such partition.
func (i *Image) Resolve(id wire.PartitionID) (*Topic, error) {
	t := i.TopicByID(id.Topic)
	switch {
	case t == nil || t.Trashed():
		return nil, wire.Errorf(wire.CodeTopicRecreated, "no topic has the id %d; it was deleted, and the name may belong to another topic now", id.Topic)
	case id.Partition < 0 || int(id.Partition) >= len(t.Partitions):
		return nil, wire.Errorf(wire.CodeUnknownPartition, "topic %s has partitions 0 to %d, not %d", t.Name, len(t.Partitions)-1, id.Partition)
	}
	return t, nil
}

// Partition returns the state of a partition, or nil if it does not exist.
func (i *Image) Partition(id wire.PartitionID) *Partition {
	return i.TopicByID(id.Topic).state(int(id.Partition))
}

// state returns the state of partition n, or nil. t may be nil.
func (t *Topic) state(n int) *Partition {
	if t == nil || n < 0 || n >= len(t.States) {
		return nil
	}
	return t.States[n]
}

func (t *Topic) partitionID(n int) wire.PartitionID {
	return wire.PartitionID{Topic: t.ID, Partition: int32(n)}
}

// Deleted reports whether a committed delete names the id: a directory that
// bears it is to be unlinked. Any other directory whose id is not a topic's is
// an orphan and must be kept.
func (i *Image) Deleted(id wire.TopicID) bool { return cow.Get(i.deleted, id) != nil }

// DeletedTopics returns the deleted topics whose directories may still exist,
// ascending by id. A broker that has removed its own submits ConfirmDeleted.
func (i *Image) DeletedTopics() []*Topic { return slices.Collect(cow.Values(i.deleted)) }

// Hosted returns how many replicas are in the data directory.
func (i *Image) Hosted(dir wire.UUID) int { return cow.Get(i.hosted, string(dir[:])) }

// Broker returns the broker with that id, or nil.
func (i *Image) Broker(node wire.NodeID) *Broker { return cow.Get(i.brokers, node) }

// Brokers returns all brokers, ascending by id.
func (i *Image) Brokers() []*Broker { return slices.Collect(cow.Values(i.brokers)) }

// Load returns how many partitions a broker has.
func (i *Image) Load(node wire.NodeID) Load { return cow.Get(i.loads, node) }

// A PartitionChange is the difference of one partition between two images. Old
// is nil if it was created, New is nil if its topic was deleted, and they are
// equal if only the topic's Config, PurgeAt or number of partitions changed.
type PartitionChange struct {
	ID       wire.PartitionID
	Topic    *Topic // from the newer image, unless it was deleted
	Old, New *Partition
}

// Changes yields the partitions that differ between old, which may be nil, and
// i, ordered by id. Topics that did not change cost almost nothing.
func (i *Image) Changes(old *Image) iter.Seq[PartitionChange] {
	if old == nil {
		old = emptyImage
	}
	return func(yield func(PartitionChange) bool) {
		for before, after := range cow.Diff(i.topics, old.topics) {
			t := after
			if t == nil {
				t = before
			}
			all := before == nil || after == nil || before.Config != after.Config ||
				before.PurgeAt != after.PurgeAt || len(before.States) != len(after.States)
			for n := range t.States {
				c := PartitionChange{t.partitionID(n), t, before.state(n), after.state(n)}
				if (all || c.Old != c.New && !c.Old.equal(c.New)) && !yield(c) {
					return
				}
			}
		}
	}
}

// TopicChanges yields the old and the new form of each topic that differs between old, which may be
// nil, and i, ordered by id. One of the two is nil if the topic was created or deleted.
func (i *Image) TopicChanges(old *Image) iter.Seq2[*Topic, *Topic] {
	return cow.Diff(i.topics, cmp.Or(old, emptyImage).topics)
}

// Applied reports whether one of the last MaxRequests commands had this request
// id. A caller that derives its command from the image must check this first:
// its retry would be a different command.
func (i *Image) Applied(request wire.UUID) bool { return i.request(request) != nil }

func (i *Image) request(id wire.UUID) *request { return cow.Get(i.requestIDs, string(id[:])) }
