package coord

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A clusterRecord is a record of feature level 2 or above.
type clusterRecord interface {
	record
	// code encodes the record, or decodes one and returns it.
	code(*codec) record
}

type (
	// levelRaised sets the feature level. The founders become brokers that have
	// yet to register, so that they count towards default replication factors.
	levelRaised struct {
		level    Level
		founders []wire.NodeID
	}

	// brokerSet adds or replaces a broker.
	brokerSet struct{ broker *Broker }

	// brokerRemoved ends a decommission.
	brokerRemoved struct{ node wire.NodeID }

	// topicAdded adds a topic with its replicas.
	topicAdded struct{ topic *Topic }

	// topicAltered replaces a topic's settings and its time in the trash.
	topicAltered struct {
		id                           wire.TopicID
		settings                     []wire.Setting
		chosenMinISR, chosenReplicas bool
		purgeAt                      int64
	}

	// partitionSet replaces a partition or appends one to its topic. Replicas
	// and Dirs are left out if they stay the same.
	partitionSet struct {
		id    wire.PartitionID
		state *Partition
	}

	// deletionConfirmed says that a broker has no files of a deleted topic.
	deletionConfirmed struct {
		id   wire.TopicID
		node wire.NodeID
	}

	// itemSet writes or deletes a key.
	itemSet struct{ op Op }

	// votersSet stores the voters that an operator asked for.
	votersSet struct{ nodes []wire.NodeID }

	// topicGrown records the fences of a topic that gets more partitions.
	topicGrown struct {
		id     wire.TopicID
		growth wire.Growth
	}

	// actedAs names the principal behind the other records of its change.
	actedAs struct{ principal string }
)

func (levelRaised) kind() recordKind       { return 6 }
func (brokerSet) kind() recordKind         { return 7 }
func (brokerRemoved) kind() recordKind     { return 8 }
func (topicAdded) kind() recordKind        { return 9 }
func (topicAltered) kind() recordKind      { return 10 }
func (partitionSet) kind() recordKind      { return 11 }
func (deletionConfirmed) kind() recordKind { return 12 }
func (itemSet) kind() recordKind           { return 13 }
func (votersSet) kind() recordKind         { return 14 }
func (actedAs) kind() recordKind           { return 15 }
func (topicGrown) kind() recordKind        { return 16 }

var clusterRecords = []clusterRecord{
	levelRaised{}, brokerSet{}, brokerRemoved{}, topicAdded{}, topicAltered{},
	partitionSet{}, deletionConfirmed{}, itemSet{}, votersSet{}, actedAs{}, topicGrown{}, fenceCopied{}, growthsVoided{}, defaultsSet{},
}

func inconsistent(format string, args ...any) error {
	return fmt.Errorf("%w: %s", wire.ErrCorrupt, fmt.Sprintf(format, args...))
}

func (r levelRaised) code(c *codec) record {
	codeInt(c, &r.level)
	codeList(c, &r.founders, codeInt)
	return r
}

func (r levelRaised) replay(d *draft) error {
	switch {
	case r.level > MaxLevel:
		return fmt.Errorf("feature level %d: %w", r.level, storage.ErrNewer)
	case r.level <= d.level:
		return inconsistent("feature level %d follows level %d", r.level, d.level)
	}
	if d.level < feature.GrowingReplicas && r.level >= feature.GrowingReplicas {
		d.keepReplicas()
	}
	d.level = r.level
	for _, node := range r.founders {
		cow.Set(&d.brokers, node, &Broker{Registration: Registration{Node: node}, Fenced: true})
	}
	return d.applyDefaults()
}

func (r brokerSet) code(c *codec) record {
	codeBroker(c, &r.broker)
	return r
}

func (r brokerSet) replay(d *draft) error {
	cow.Set(&d.brokers, r.broker.Node, r.broker)
	return nil
}

func (r brokerRemoved) code(c *codec) record {
	codeInt(c, &r.node)
	return r
}

func (r brokerRemoved) replay(d *draft) error {
	b := d.Broker(r.node)
	if b == nil || d.Load(r.node).Replicas > 0 {
		return inconsistent("broker %d is removed, but is unknown or has replicas", r.node)
	}
	cow.Set(&d.brokers, r.node, nil)
	d.voters = without(d.voters, r.node)
	if len(b.Dirs) > 0 {
		d.retired = append(slices.Clip(d.retired), b.Dirs[0].ID)
		d.retired = d.retired[max(0, len(d.retired)-MaxBrokers):]
	}
	for _, t := range d.DeletedTopics() {
		d.release(t, r.node)
	}
	return nil
}

func (r topicAdded) code(c *codec) record {
	codeTopic(c, &r.topic)
	return r
}

func (r topicAdded) replay(d *draft) error {
	added := *r.topic
	added.safeDefaults = d.level >= feature.SafeTopicDefaults
	t, err := added.completed(d.defaultsFor(r.topic, r.topic.Settings)...)
	if err != nil {
		return err
	}
	return topicCreated{t}.replay(d)
}

// codeTopic covers the stored fields; completed derives the others.
func codeTopic(c *codec, ref **Topic) {
	t := allocated(c, ref)
	codeString(c, &t.Name)
	codeInt(c, &t.ID)
	codeInt(c, &t.Created)
	codeInt(c, &t.PurgeAt)
	codeList(c, &t.Settings, codeSetting)
	codeBool(c, &t.chosenMinISR)
	codeBool(c, &t.chosenReplicas)
	codeList(c, &t.Growths, codeGrowth)
	codeList(c, &t.Holders, codeInt)
	codeList(c, &t.States, codePartition)
}

// completed checks t and returns it with Config and Partitions filled in.
func (t Topic) completed(inherited ...wire.Setting) (*Topic, error) {
	internal, reserved := internalTopics[t.ID]
	named := reserved && t.Name == internal.name || userTopic(t.ID) && wire.ValidName(t.Name)
	if !named || len(t.States) == 0 {
		return nil, inconsistent("topic %.40q with id %d and %d partitions", t.Name, t.ID, len(t.States))
	}
	t.Partitions = make([]PartitionPlace, len(t.States))
	for n, p := range t.States {
		if !p.valid() {
			return nil, inconsistent("partition %s/%d has the state %+v", t.Name, n, *p)
		}
		t.Partitions[n] = p.place()
	}
	return &t, t.configure(t.Settings, inherited...)
}

// configure applies stored settings.
func (t *Topic) configure(settings []wire.Setting, inherited ...wire.Setting) (err error) {
	t.inherited = inherited
	if t.Config, t.Settings, err = readSettings(settings, inherited...); err != nil {
		return fmt.Errorf("topic %s: %v: %w", t.Name, err, storage.ErrNewer)
	}
	t.adjustUnset()
	return nil
}

func alteration(t *Topic, purgeAt int64) topicAltered {
	return topicAltered{t.ID, t.Settings, t.chosenMinISR, t.chosenReplicas, purgeAt}
}

func (r topicAltered) code(c *codec) record {
	codeInt(c, &r.id)
	codeList(c, &r.settings, codeSetting)
	codeBool(c, &r.chosenMinISR)
	codeBool(c, &r.chosenReplicas)
	codeInt(c, &r.purgeAt)
	return r
}

func (r topicAltered) replay(d *draft) error {
	t := d.editTopic(r.id)
	if t == nil {
		return inconsistent("topic id %d is altered, but there is none", r.id)
	}
	t.PurgeAt, t.chosenMinISR, t.chosenReplicas = r.purgeAt, r.chosenMinISR, r.chosenReplicas
	d.putTopic(t.ID, t)
	return d.reconfigure(t, r.settings, d.defaultsFor(t, r.settings))
}

func (r partitionSet) code(c *codec) record {
	codePartitionID(c, &r.id)
	codePartition(c, &r.state)
	return r
}

func (r partitionSet) replay(d *draft) error {
	t, n, p := d.editTopic(r.id.Topic), int(r.id.Partition), *r.state
	if old := t.state(n); old != nil && len(p.Replicas) == 0 {
		p.Replicas, p.Dirs = old.Replicas, old.Dirs
	}
	if t == nil || n < 0 || n > len(t.States) || !p.valid() {
		return inconsistent("partition %v cannot take the state %+v", r.id, p)
	}
	d.setPartition(t, n, &p)
	return nil
}

func (r deletionConfirmed) code(c *codec) record {
	codeInt(c, &r.id)
	codeInt(c, &r.node)
	return r
}

func (r deletionConfirmed) replay(d *draft) error {
	if t := cow.Get(d.deleted, r.id); t != nil {
		d.release(t, r.node)
	}
	return nil
}

func (r itemSet) code(c *codec) record {
	codeOp(c, &r.op)
	return r
}

func (r itemSet) replay(d *draft) error {
	d.setItem(r.op)
	return nil
}

func (r votersSet) code(c *codec) record {
	codeList(c, &r.nodes, codeInt)
	return r
}

func (r votersSet) replay(d *draft) error {
	d.voters = r.nodes
	return nil
}

func (r actedAs) code(c *codec) record {
	codeString(c, &r.principal)
	return r
}

func (actedAs) replay(*draft) error { return nil }

func codeGrowth(c *codec, g *wire.Growth) { codeList(c, &g.Epochs, codeInt) }

func (r topicGrown) code(c *codec) record {
	codeInt(c, &r.id)
	codeGrowth(c, &r.growth)
	return r
}

// maxGrowths bounds the growths that a topic remembers.
const maxGrowths = 32

func (r topicGrown) replay(d *draft) error {
	t := d.editTopic(r.id)
	if t == nil || len(r.growth.Epochs) != len(t.States) {
		return inconsistent("topic id %d does not have %d partitions to fence", r.id, len(r.growth.Epochs))
	}
	t.Growths = append(slices.Clip(t.Growths), r.growth)
	t.Growths = t.Growths[max(0, len(t.Growths)-maxGrowths):]
	return nil
}
