package coord

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// An ImportStep is a stage in the restore of a topic from a backup.
type ImportStep uint16

// The steps. All but ImportCheck may be repeated without effect.
const (
	ImportCheck   ImportStep = iota // fails as ImportBegin would, and changes nothing
	ImportBegin                     // creates the topic with the role MirrorRestoring
	ImportFinish                    // opens it to clients
	ImportDiscard                   // deletes it, unless it is finished or a lost quorum may have finished it
	ImportClear                     // deletes a coordinator's topic in a cluster without users' topics
)

// importTable describes each restored topic, by topic id. Older versions write only the first field.
//
//	| first leader epoch i32 | time i64, ms | earlier restores under that id i64 |
const importTable = "imports"

// ImportLockTable has an item under the empty key while a restore replaces the coordinators'
// topics. No client can cause their creation meanwhile.
const ImportLockTable = "imports.lock"

// importEpochGap separates the epochs of a restored topic from those that the old
// cluster used soon after the backup, so that a reader of later records is told of their loss.
const importEpochGap = 1000

// ImportTopic takes a step in restoring a topic. The records keep their leader epochs,
// which group offsets and growths refer to.
type ImportTopic struct {
	Step ImportStep
	ID   wire.TopicID
	If   Op // CONFLICT unless this item has the version Expect

	// For ImportCheck and ImportBegin.
	Name        string
	Created     int64
	Partitions  int32
	Replication int16 // lowered to the number of brokers
	Settings    []wire.Setting
	Inherited   []wire.Setting // the old cluster's defaults
	Growths     []wire.Growth
	Epoch       wire.Epoch // the highest in the backup

	// For ImportFinish.
	EpochSum int64 // of the partitions' leader epochs when they were found whole
	Seal     bool
}

func (c ImportTopic) decide(d *decision) error {
	if item, _ := d.image.Get(c.If.Table, c.If.Key); item.Version != c.If.Expect {
		return wire.Errorf(wire.CodeConflict, "the restore has moved on")
	}
	t := d.image.TopicByID(c.ID)
	restoring := t != nil && t.Config.Mirror == MirrorRestoring
	switch {
	case c.Step == ImportCheck, c.Step == ImportBegin && !restoring:
		return c.begin(d)
	case c.Step == ImportFinish && restoring:
		return c.finish(d, *t)
	case c.Step == ImportDiscard && restoring:
		return c.discard(d, t)
	case c.Step == ImportClear && !restoring && t != nil && t.Internal() && t.ID != AuditTopic:
		return c.clear(d)
	}
	return nil
}

// clear loses nothing: offsets, transactions and delayed records all belong to users' topics.
func (c ImportTopic) clear(d *decision) error {
	for t := range d.image.AllTopics() {
		if !t.Internal() {
			return invalid("the cluster is not empty: it has the topic %s", t.Name)
		}
	}
	d.deleteTopic(d.image.TopicByID(c.ID))
	return nil
}

func (c ImportTopic) discard(d *decision, t *Topic) error {
	// The old quorum may have opened the topic, and then its logs have later writes.
	if item, _ := d.image.Get(importTable, fmt.Sprint(c.ID)); item.Version < d.image.TableVersion(recoveriesTable) {
		return d.endImport(*t, !t.Internal())
	}
	d.deleteTopic(t)
	if _, repeats := d.image.Imported(c.ID); t.Config.Tiered || repeats > 0 {
		return nil // the next restore counts on from it
	}
	return d.put(Op{Table: importTable, Key: fmt.Sprint(c.ID), Delete: true})
}

func (c ImportTopic) check(d *decision) error {
	spec, internal := internalTopics[c.ID]
	switch {
	case internal && (c.Name != spec.name || c.ID == AuditTopic), !internal && !(userTopic(c.ID) && wire.ValidName(c.Name)):
		return wire.Errorf(wire.CodeInvalidName, "%.60q cannot name the topic with id %d", c.Name, c.ID)
	case c.Partitions < 1 || c.Partitions > MaxTopicPartitions || c.Epoch < 0 || c.Epoch > math.MaxInt32/4*3 || len(c.Growths) > maxGrowths:
		return invalid("topic %s has %d partitions, %d growths and leader epoch %d", c.Name, c.Partitions, len(c.Growths), c.Epoch)
	case d.image.TopicByID(c.ID) != nil || d.image.Deleted(c.ID) || d.image.AnyTopic(c.Name) != nil:
		return wire.Errorf(wire.CodeTopicExists, "topic %s exists, is in the trash, or is still being deleted", c.Name)
	}
	before := 0
	for _, g := range c.Growths {
		if len(g.Epochs) <= before || len(g.Epochs) >= int(c.Partitions) {
			return invalid("topic %s cannot have grown from %d partitions", c.Name, len(g.Epochs))
		}
		before = len(g.Epochs)
	}
	return cmp.Or(d.checkFolderFree(c.Name), d.checkCapacity(int(c.Partitions)))
}

// configure gives t the configuration that it had, whatever this cluster's defaults are.
func (c ImportTopic) configure(d *decision, t *Topic) error {
	own := withoutSetting(CanonicalSettings(c.Settings), KeyMirrorRole)
	for _, s := range topicSettings {
		if s.Level <= d.image.level || !hasSetting(own, s.Key) {
			continue
		}
		if !slices.Contains(own, wire.Setting{Key: s.Key, Value: s.DefaultAt(d.image.level)}) {
			return d.image.Require(s.Level, "the setting "+s.Key+" of topic "+t.Name)
		}
		own = withoutSetting(own, s.Key)
	}
	var old []wire.Setting
	if t.inherits(c.Settings) {
		old = c.Inherited
	}
	config, own, err := parseSettings(own, old...)
	if err != nil {
		return fmt.Errorf("topic %s: %w", t.Name, err)
	}
	inherited := d.image.defaultsFor(t, own)
	minISR, chosen := config.MinISR, hasSetting(own, keyMinISR)
	if !chosen {
		minISR = wantedMinISR(own, old, int(c.Replication))
		chosen = minISR != wantedMinISR(own, inherited, int(c.Replication))
	}
	own = append(pinned(config, own, inherited), wire.Setting{Key: KeyMirrorRole, Value: "restoring"})
	if own = withoutSetting(own, keyMinISR); chosen && minISR <= int64(c.Replication) {
		own = withMinISR(own, minISR)
	}
	return t.configure(own, inherited...)
}

func (c ImportTopic) begin(d *decision) error {
	t := &Topic{Name: c.Name, ID: c.ID, Created: min(max(c.Created, 0), d.now.Wall), Growths: c.Growths}
	if err := cmp.Or(c.check(d), c.configure(d, t)); err != nil {
		return err
	}
	racks := min(len(d.placement(t).racks((*Broker).Active)), int(c.Replication))
	if int(t.Config.MinRacks) > max(racks, 1) { // the restore could commit nothing
		c.Settings, d.placer = withoutSetting(c.Settings, KeyMinRacks), nil
		if err := c.configure(d, t); err != nil {
			return err
		}
	}
	t.chosenReplicas = !t.Internal() && d.image.level >= feature.GrowingReplicas
	if fewer := c.replicas(d.placement(t), t); fewer < int(c.Replication) {
		if c.Replication >= DefaultReplication { // nobody chose the lower number
			t.chosenReplicas = false
		}
		c.Replication = int16(fewer)
		if err := c.configure(d, t); err != nil {
			return err
		}
	}
	if err := d.placeTopic(t, int(c.Partitions), int(c.Replication), nil); err != nil || c.Step == ImportCheck {
		return err
	}
	epoch := max(c.Epoch, epochFloor(d.now.Wall-t.Created)) + importEpochGap
	for _, p := range t.States {
		if p.LeaderEpoch = epoch; c.ID == TransactionsTopic {
			p.LossEpoch = epoch // its log is not restored, and this fences the old producers
		}
	}
	d.emit(topicAdded{t})
	_, repeats := d.image.Imported(c.ID)
	if d.image.ImportEpoch(c.ID) != 0 {
		repeats++
	}
	value := wire.Append64(wire.Append64(wire.Append32(nil, epoch), d.now.Wall), repeats)
	return d.put(Op{Table: importTable, Key: fmt.Sprint(c.ID), Value: value})
}

// replicas returns how many replicas t can have. Brokers that a recovery gave up count
// only if writes need none of them.
func (c ImportTopic) replicas(p *placer, t *Topic) int {
	count, needed := min(int(c.Replication), p.brokers()), int64(1)
	if hasSetting(t.Settings, keyMinISR) {
		needed = t.Config.MinISR
	} else if !t.hasBuiltInMinISR() {
		needed = wantedMinISR(t.Settings, t.inherited, count)
	}
	if needed > int64(p.survivors()) {
		return min(count, p.survivors())
	}
	return count
}

func (c ImportTopic) finish(d *decision, t Topic) error {
	for _, p := range t.States {
		c.EpochSum -= int64(p.LeaderEpoch)
	}
	if c.EpochSum != 0 {
		return wire.Errorf(wire.CodeConflict, "topic %s has a new leader, which may lack records", t.Name)
	}
	return d.endImport(t, c.Seal)
}

func (d *decision) endImport(t Topic, seal bool) error {
	settings := withoutSetting(t.Settings, KeyMirrorRole)
	if seal {
		settings = append(slices.Clip(settings), wire.Setting{Key: KeyMirrorRole, Value: "sealed"})
	}
	if err := t.configure(settings, t.inherited...); err != nil {
		return err
	}
	d.emit(alteration(&t, 0))
	d.setPendingFences(&t)
	d.renewEpochs(&t)
	return nil
}

// ImportEpoch returns the first leader epoch that a restored topic had in this
// cluster, or 0 for any other topic.
func (i *Image) ImportEpoch(id wire.TopicID) wire.Epoch {
	item, _ := i.Get(importTable, fmt.Sprint(id))
	return wire.Epoch(wire.NewReader(item.Value).I32())
}

// Imported returns when the latest restore of a topic began, in Unix milliseconds, and how many
// earlier ones used its id. Both are 0 for other topics, and outlast the topic's deletion.
func (i *Image) Imported(id wire.TopicID) (at, repeats int64) {
	item, _ := i.Get(importTable, fmt.Sprint(id))
	if len(item.Value) <= 4 {
		return 0, 0
	}
	in := wire.NewReader(item.Value[4:])
	return in.I64(), in.I64()
}

var errRestoringRole = wire.Errorf(wire.CodeInvalidSetting, "mirror.role=restoring is set and ended by `teralog backup restore`")

func errRestoring(t *Topic) error {
	return invalid("topic %s is being restored; see `teralog backup status`", t.Name)
}
