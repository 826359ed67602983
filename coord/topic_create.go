package coord

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// DefaultReplication is the replication factor of a topic that asks for none,
// unless the cluster has fewer brokers or is laid out for two sites.
const DefaultReplication = 3

// CreateTopic makes a topic. Its Result names the topic's id.
//
// Errors: INVALID_NAME, INVALID_SETTING; INVALID_REQUEST for partitions other
// than 1 to MaxTopicPartitions; UNSUPPORTED for more replicas than brokers;
// TOPIC_EXISTS; QUOTA where a limit on partitions would be passed; OFFLINE if
// no data directory takes partitions.
type CreateTopic struct {
	Request      wire.UUID // a repeat with the same id is answered as the first; zero: not remembered
	Name         string
	Partitions   int32
	Replication  int16 // 0: DefaultReplication, also once more brokers have joined
	Settings     []wire.Setting
	ValidateOnly bool       // only check; the Result's topic is 0
	Placement    *Placement // nil: the controller chooses
}

func (c CreateTopic) requestID() wire.UUID {
	if c.ValidateOnly {
		return wire.UUID{}
	}
	return c.Request
}

func (c CreateTopic) decide(d *decision) error {
	// An earlier release may have created such a topic. It can still be mirrored and restored.
	if kafkaconfig.IsInternalTopic(c.Name) && d.image.AnyTopic(c.Name) == nil {
		return wire.Errorf(wire.CodeInvalidName, "the name %s is reserved, because Kafka's tools take it for internal", c.Name)
	}
	return c.create(d, byUser)
}

// A creator says on whose behalf a topic is created.
type creator uint8

const (
	byUser creator = iota
	byMirror
	byRestore
)

func (c CreateTopic) create(d *decision, by creator) (err error) {
	switch {
	case !wire.ValidName(c.Name):
		return wire.Errorf(wire.CodeInvalidName, "%.60q cannot name a topic: 1 to %d characters of A-Z a-z 0-9 . _ - are allowed, and neither . nor ..", c.Name, wire.MaxName)
	case c.Partitions < 1 || c.Partitions > MaxTopicPartitions:
		return invalid("%d partitions; a topic has 1 to %d", c.Partitions, MaxTopicPartitions)
	}
	t := &Topic{Name: c.Name, ID: wire.FirstUserTopic, Created: d.now.Wall}
	t.chosenReplicas = d.image.level >= feature.GrowingReplicas && (c.Replication != 0 || c.Placement != nil)
	t.inherited = d.image.defaultsFor(t, c.Settings)
	if t.Config, t.Settings, err = d.image.acceptSettings(c.Settings, t.inherited...); err != nil {
		return err
	}
	if t.Config.Mirror == MirrorRestoring {
		return errRestoringRole
	}
	if t.Config.Mirror == MirrorTarget && by != byMirror {
		return errMirrorRole
	}
	if err := t.checkHold(0, by == byUser, d.now); err != nil {
		return err
	}
	if err := cmp.Or(d.checkNameFree(c.Name), t.checkBacklog(0), t.checkDedupName(), d.image.checkDelayTarget(t, int(c.Partitions)), d.checkCapacity(int(c.Partitions))); err != nil {
		return err
	}
	if err := d.placeTopic(t, int(c.Partitions), int(c.Replication), c.Placement); err != nil || c.ValidateOnly {
		return err
	}
	t.ID, err = d.freeTopicID()
	d.emit(topicAdded{t})
	d.result.Topic = t.ID
	if err == nil && by == byUser {
		err = d.startHold(t)
	}
	return err
}

func (d *decision) checkNameFree(name string) error {
	switch t := d.image.AnyTopic(name); {
	case t == nil:
		return d.checkFolderFree(name)
	case t.Trashed():
		return wire.Errorf(wire.CodeConflict, "topic %[1]s is in the trash; run `teralog topic undelete %[1]s` or `teralog topic purge %[1]s`", name)
	default:
		return wire.Errorf(wire.CodeTopicExists, "topic %s exists, with id %d", name, t.ID)
	}
}

// checkFolderFree refuses a name whose folder is that of another topic.
func (d *decision) checkFolderFree(name string) error {
	if !d.ignoresCase {
		return nil
	}
	for _, t := range slices.AppendSeq(d.image.DeletedTopics(), d.image.AllTopics()) {
		if t.Name != name && strings.EqualFold(t.Name, name) {
			return wire.Errorf(wire.CodeInvalidName, "topic %s would share its folder with topic %s, "+
				"because the file system of node %d ignores case; choose another name", name, t.Name, d.node)
		}
	}
	return nil
}

func (d *decision) checkCapacity(more int) error {
	if d.image.partitions+more > MaxClusterPartitions {
		return wire.Errorf(wire.CodeQuota, "%d partitions exist, including deleted ones still on disk; %d more would exceed the limit of %d",
			d.image.partitions, more, MaxClusterPartitions)
	}
	return nil
}

// placeTopic gives t its replicas, and min.insync.replicas if that is not set.
func (d *decision) placeTopic(t *Topic, partitions, replication int, manual *Placement) (err error) {
	p := d.placement(t)
	if manual != nil && len(manual.Replicas) > 0 {
		replication = cmp.Or(replication, len(manual.Replicas[0]))
	}
	replication = cmp.Or(replication, p.defaultReplication(), 1)
	if err := p.checkReplication(replication); err != nil {
		return err
	}
	if t.chosenMinISR = hasSetting(t.Settings, keyMinISR); !t.chosenMinISR {
		t.Config.MinISR = wantedMinISR(t.Settings, t.inherited, replication)
		if t.hasBuiltInMinISR() {
			t.Config.MinISR = min(t.Config.MinISR, int64(max(p.survivors(), 1)))
		}
		t.Settings = withMinISR(t.Settings, t.Config.MinISR)
	}
	if err := checkMinISR(t.Config.MinISR, replication); err != nil {
		return err
	}
	t.States, err = p.place(partitions, replication, manual)
	return err
}

func (p *placer) checkReplication(replication int) error {
	switch brokers := p.brokers(); {
	case replication > brokers && p.topic.Config.Pool != "":
		return wire.Errorf(wire.CodeUnsupported, "replication factor %d is above the number of brokers in pool %q, which is %d", replication, p.topic.Config.Pool, brokers)
	case replication > brokers && brokers < len(p.hosts):
		return wire.Errorf(wire.CodeUnsupported, "replication factor %d is above the number of brokers, which is %d without witnesses and those in a pool or being decommissioned", replication, brokers)
	case replication > brokers:
		return wire.Errorf(wire.CodeUnsupported, "replication factor %d is above the number of brokers, which is %d", replication, brokers)
	case replication < 1 || replication > MaxReplicas:
		return invalid("replication factor %d; a topic has 1 to %d replicas", replication, MaxReplicas)
	}
	return nil
}

func defaultMinISR(replication int) int64 {
	if replication >= 3 {
		return 2
	}
	return 1
}

func checkMinISR(minISR int64, replication int) error {
	if minISR > int64(replication) {
		return wire.Errorf(wire.CodeInvalidSetting, "min.insync.replicas=%d is above the replication factor %d, so no record could be committed", minISR, replication)
	}
	return nil
}

// freeTopicID draws an id that no topic has and no deleted one had. Ids are
// random over 63 bits, so even a cluster that lost its metadata does not draw
// one again that a directory or a client remembers.
func (d *decision) freeTopicID() (wire.TopicID, error) {
	const draws = 100
	for range draws {
		id := d.newTopicID() & math.MaxInt64
		if userTopic(id) && d.image.TopicByID(id) == nil && !d.image.Deleted(id) {
			return id, nil
		}
	}
	return 0, wire.Errorf(wire.CodeBusy, "%d random topic ids were all taken; the source of random numbers is broken", draws)
}

// The ids of the internal topics. Their names begin with "@", which no user's
// topic can.
const (
	GroupsTopic       wire.TopicID = 2
	TransactionsTopic wire.TopicID = 3
	DelaysTopic       wire.TopicID = 4
	AuditTopic        wire.TopicID = 5
	MirrorsTopic      wire.TopicID = 6
)

var coordinatorSettings = []wire.Setting{
	{Key: "cleanup.policy", Value: "compact"},
	{Key: "max.batch.bytes", Value: "16320KiB"},
	{Key: "segment.bytes", Value: "32MiB"},
}

var internalTopics = map[wire.TopicID]struct {
	name       string
	partitions int32
	settings   []wire.Setting
}{
	GroupsTopic:       {"@groups", 16, coordinatorSettings},
	TransactionsTopic: {"@transactions", 16, coordinatorSettings},
	DelaysTopic:       {"@delays", 16, coordinatorSettings},
	MirrorsTopic:      {"@mirrors", 1, coordinatorSettings},
	AuditTopic:        {"@audit", 1, []wire.Setting{{Key: "segment.bytes", Value: "64MiB"}}},
}

// CreateInternalTopic creates an internal topic unless it exists. As brokers
// join, the controller raises its replication factor to DefaultReplication.
type CreateInternalTopic struct {
	ID         wire.TopicID
	Partitions int32 // 0: 16, or 1 for AuditTopic and MirrorsTopic
}

func (c CreateInternalTopic) decide(d *decision) error {
	spec, ok := internalTopics[c.ID]
	if !ok || c.Partitions < 0 || c.Partitions > MaxTopicPartitions {
		return invalid("no internal topic can have id %d and %d partitions", c.ID, c.Partitions)
	}
	d.result.Topic = c.ID
	if d.image.TopicByID(c.ID) != nil {
		return nil
	}
	if _, locked := d.image.Get(ImportLockTable, ""); locked && c.ID != AuditTopic {
		return wire.Errorf(wire.CodeBusy, "the cluster is being restored; see `teralog backup status`")
	}
	if d.image.Deleted(c.ID) {
		return wire.Errorf(wire.CodeBusy, "the topic %s of a cancelled restore is still being deleted, which needs all brokers", spec.name)
	}
	t := &Topic{Name: spec.name, ID: c.ID, Created: d.now.Wall}
	durable := []wire.Setting{{Key: "flush", Value: "sync"}, {Key: "retention.age", Value: none}}
	if err := t.configure(slices.Concat(spec.settings, durable), d.image.defaultsFor(t, nil)...); err != nil {
		return err
	}
	d.emit(topicAdded{t})
	return d.placeTopic(t, int(cmp.Or(c.Partitions, spec.partitions)), 0, nil)
}
