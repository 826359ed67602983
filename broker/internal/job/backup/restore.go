package backup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

func (d *driver) restore() error {
	switch d.job.Phase {
	case starting:
		return d.startRestore()
	case preparing:
		return d.steps(d.clearCoordinators, d.restoreDefaults, d.createTopics, d.recordOrigins, d.recordSource,
			d.warnOfFewerReplicas, d.warnOfLowerMinISR, d.warnOfLowerMinRacks, d.keepOldRecords, d.enter(copying))
	default:
		return d.pollDownloads()
	}
}

// startRestore changes nothing. A dry run, and a restore that skips damage, read the whole backup here.
func (d *driver) startRestore() error {
	if !d.job.DryRun && !d.job.Request.SkipDamaged {
		return d.steps(d.checkTarget, d.checkTopics, d.checkObjects, d.checkErasures, d.endChecks)
	}
	if d.job.Partitions == 0 { // the reading has not begun
		if err := d.steps(d.checkTarget, d.checkTopics, d.checkErasures, d.rehearseRestore); err != nil {
			return err
		}
	}
	if finished, err := d.readBackup(); err != nil || !finished {
		return err
	}
	return d.steps(d.checkTarget, d.checkTopics, d.saveDigests, d.endChecks)
}

func (d *driver) endChecks() error {
	return d.update(func(st *state) {
		st.Job.warn(d.obligationWarning())
		if d.job.DryRun {
			st.end(d.s.Node.Now().Wall)
		} else {
			st.Job.Phase, st.Job.Partitions = preparing, len(d.plan.partitions)
		}
	})
}

func (d *driver) wholeCluster() bool { return len(d.job.Request.Topics) == 0 }

// checkTarget finds what it can before anything is changed.
func (d *driver) checkTarget() error {
	image := d.s.Node.Image()
	if n := int(d.job.Request.Replication); n > len(image.Brokers()) {
		return invalid("%d replicas, but the cluster has %d brokers", n, len(image.Brokers()))
	}
	if err := checkLogins(d.plan.Manifest, image); err != nil {
		return err
	}
	if err := d.checkKeys(d.plan.partitions); err != nil {
		return err
	}
	if !d.wholeCluster() {
		return nil
	}
	return d.checkEmpty(image)
}

// checkObjects finds the damage that shows without reading the chunks.
func (d *driver) checkObjects() error {
	for _, p := range d.plan.partitions {
		for _, c := range p.Chunks {
			if c.Kind == repo.Lost {
				const format = "the backup lacks offsets %d to %d of %v"
				return suggestSkipping(wire.Errorf(wire.CodeCorrupt, format, c.Base, c.End-1, p))
			}
		}
	}
	err := d.repo.DropMissing(d.plan.partitions)
	if err != nil {
		d.plan = nil
	}
	return suggestSkipping(err)
}

func (d *driver) checkEmpty(image *coord.Image) error {
	for t := range image.AllTopics() {
		if !t.Internal() {
			return invalid("the cluster is not empty: it has the topic %s; start new brokers and keep clients away, or restore single topics with --topics", t.Name)
		}
	}
	if err := d.checkTierIDs(image); err != nil {
		return err
	}
	if err := d.awaitDeletions(); err != nil {
		return err
	}
	if _, err := cutOffsets(d.plan.Manifest); err != nil {
		return err
	}
	if _, err := cutDelays(d.plan.Manifest, d.s.Node.Image()); err != nil {
		return err
	}
	for _, item := range d.plan.Items {
		if item.Table == offsetsTable || item.Table == delaysTable || isLoginItem(item) {
			continue
		}
		if !slices.Contains(tables, item.Table) || len(item.Key) > coord.MaxKeyBytes || len(item.Value) > coord.MaxValueBytes {
			return invalid("the backup has an item of the metadata table %.40q that cannot be restored", item.Table)
		}
	}
	// The keys of tiered objects consist of the ids of the cluster and the topic.
	old, _ := canonical(d.plan.TierURL)
	if own, _ := canonical(d.s.TierURL); own != "" && own == old && d.plan.Cluster == d.s.Node.Cluster() {
		return invalid("the brokers have the cluster id and the tier-url of the backup's cluster, so their objects would collide; give tier-url a new prefix")
	}
	return nil
}

func (d *driver) awaitDeletions() error {
	if deleted := d.s.Node.Image().DeletedTopics(); len(deleted) > 0 {
		return waiting("topic %s is still being deleted on the brokers %v", deleted[0].Name, deleted[0].Holders)
	}
	return nil
}

// clearCoordinators deletes what clients or an earlier restore have left in the coordinators of an empty cluster.
func (d *driver) clearCoordinators() error {
	if !d.wholeCluster() {
		return nil
	}
	for _, id := range []wire.TopicID{coord.GroupsTopic, coord.TransactionsTopic, coord.DelaysTopic} {
		if err := d.importTopics(coord.ImportTopic{Step: coord.ImportClear, ID: id}); err != nil {
			return err
		}
	}
	return d.awaitDeletions()
}

// checkTierIDs refuses to use the ids of deleted tiered topics while that could mix up their objects.
func (d *driver) checkTierIDs(image *coord.Image) error {
	for _, t := range d.plan.Topics {
		id := d.plan.targets[t.ID].id
		if tier.HasObjects(image, id) {
			return waiting("the tiered objects of the deleted topic %s are still being removed", t.Name)
		}
	}
	return nil
}

// warnOfTopics adds a warning with the names of the matching topics, if there are any.
func (d *driver) warnOfTopics(text string, matches func(*coord.Topic) bool) error {
	return d.update(func(st *state) {
		var names []string
		for _, t := range d.s.Node.Image().Topics() {
			if !t.Internal() && matches(t) {
				names = append(names, t.Name)
			}
		}
		if len(names) > 0 {
			st.Job.warn(fmt.Sprintf("%s: %.*s.", text, maxTextBytes, strings.Join(names, ", ")))
		}
	})
}

func (d *driver) warnOfFewerReplicas() error {
	wanted := map[wire.TopicID]int{}
	for _, t := range d.plan.Topics {
		wanted[d.plan.targets[t.ID].id] = int(cmp.Or(d.job.Request.Replication, t.Replication))
	}
	brokers := len(d.s.Node.Image().Brokers())
	return d.warnOfTopics("for lack of brokers these topics have fewer replicas, until `teralog topic alter -r`",
		func(t *coord.Topic) bool { return t.Replication() < min(wanted[t.ID], brokers) })
}

func (d *driver) warnOfLowerMinISR() error {
	isMinISR := func(s wire.Setting) bool { return s.Key == minISR }
	chosen := map[wire.TopicID]bool{}
	for _, t := range d.plan.Topics {
		chosen[d.plan.targets[t.ID].id] = slices.ContainsFunc(d.settings(t), isMinISR)
	}
	return d.warnOfTopics("these topics have too few replicas to keep their "+minISR,
		func(t *coord.Topic) bool { return chosen[t.ID] && !slices.ContainsFunc(t.Overrides(), isMinISR) })
}

var sealed = wire.Setting{Key: coord.KeyMirrorRole, Value: "sealed"}

const minISR = "min.insync.replicas"

func builtInMinISR(replication int16) wire.Setting {
	if replication >= coord.DefaultReplication {
		return wire.Setting{Key: minISR, Value: "2"}
	}
	return wire.Setting{Key: minISR, Value: "1"}
}

// settings returns a topic's settings less those that describe the old cluster, with the request's.
func (d *driver) settings(t *repo.Topic) []wire.Setting {
	dropped := []string{"pool", "leader.rack"}
	if d.s.TierURL == "" {
		dropped = append(dropped, "tier")
	}
	if !d.wholeCluster() {
		dropped = append(dropped, "delay.target")         // or its records would be delivered again
		dropped = append(dropped, coord.KeyBacklogQueues) // those queues read the original
	}
	// Backups of version 1 may have the built-in value even if no user set it.
	_, inherited := kafkaconfig.Named(minISR).In(d.plan.Defaults)
	if !d.plan.Version2 && !inherited && slices.Contains(t.Settings, builtInMinISR(t.Replication)) {
		dropped = append(dropped, minISR)
	}
	var given []wire.Setting
	if t.ID >= wire.FirstUserTopic {
		given = d.givenSettings()
	}
	if t.ID == coord.AuditTopic {
		given = []wire.Setting{{Key: "protected", Value: "true"}, sealed}
		for _, s := range d.givenSettings() {
			if s == (wire.Setting{Key: coord.KeyHold, Value: "off"}) || s == (wire.Setting{Key: coord.KeyHoldUntil, Value: "none"}) {
				given = append(given, s)
			}
		}
	}
	for _, s := range given {
		dropped = append(dropped, kafkaconfig.NativeKey(s.Key))
	}
	kept := slices.DeleteFunc(slices.Clone(t.Settings), func(s wire.Setting) bool { return slices.Contains(dropped, kafkaconfig.NativeKey(s.Key)) })
	return append(kept, given...)
}

func (d *driver) givenSettings() (given []wire.Setting) {
	for _, key := range slices.Sorted(maps.Keys(d.job.Request.Settings)) {
		given = append(given, wire.Setting{Key: key, Value: d.job.Request.Settings[key]})
	}
	return coord.CanonicalSettings(given)
}

// submit commits a command that is conditional on the job.
func (d *driver) submit(command func(guard coord.Op) coord.Command) error {
	st, err := d.current()
	if err != nil {
		return err
	}
	_, err = task.Await(d.co, func(done func(coord.Result, error)) { d.s.Node.Coord().Submit(command(st.op()), done) })
	return err
}

func (d *driver) importTopics(commands ...coord.ImportTopic) error {
	for _, c := range commands {
		err := d.submit(func(guard coord.Op) coord.Command {
			c.If, c.If.Value = guard, nil
			return c
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *driver) checkTopics() error { return d.importTopics(d.imports(coord.ImportCheck)...) }

func (d *driver) createTopics() error { return d.importTopics(d.imports(coord.ImportBegin)...) }

// imports begins with the internal topics, before a client or a delay topic can cause their creation.
func (d *driver) imports(stage coord.ImportStep) (all []coord.ImportTopic) {
	for _, t := range d.plan.Topics {
		to := d.plan.targets[t.ID]
		if old := d.s.Node.Image().TopicByID(to.id); stage == coord.ImportCheck && old != nil && old.Internal() {
			continue // see clearCoordinators
		}
		c := coord.ImportTopic{Step: stage, ID: to.id, Name: to.name, Created: t.Created, Partitions: int32(len(t.Partitions)),
			Replication: cmp.Or(d.job.Request.Replication, t.Replication), Settings: d.settings(t), Inherited: d.plan.Defaults, Growths: t.Growths}
		if t.ID < wire.FirstUserTopic {
			c.Replication, c.Inherited = max(t.Replication, coord.DefaultReplication), nil
		}
		for _, p := range t.Partitions {
			c.Epoch = max(c.Epoch, p.Epoch)
		}
		all = append(all, c)
	}
	return all
}

func (d *driver) restoreDefaults() error {
	if !d.wholeCluster() || len(d.plan.Defaults) == 0 {
		return nil
	}
	return d.submit(func(coord.Op) coord.Command { return coord.AlterDefaults{Set: d.restorableDefaults()} })
}

// restoreItems adds the users, rules and quotas that the cluster lacks. Those that it has
// stay, so the operator's own login keeps working.
func (d *driver) restoreItems() error {
	for ops := d.missingItems(); d.wholeCluster() && len(ops) > 0; ops = d.missingItems() {
		put := func(guard coord.Op) coord.Command { return coord.Put{Ops: append(ops, guard)} }
		if err := d.submit(put); err != nil {
			return err
		}
	}
	return nil
}

// missingItems returns as many of them as fit into one command.
func (d *driver) missingItems() (ops []coord.Op) {
	image, size := d.s.Node.Image(), 0
	for _, item := range d.plan.Items {
		if _, exists := image.Get(item.Table, item.Key); !exists && size < coord.MaxPutBytes/2 && slices.Contains(tables, item.Table) {
			ops = append(ops, coord.Op{Table: item.Table, Key: item.Key, Value: item.Value, Expect: coord.Absent})
			size += len(item.Key) + len(item.Value) + 64
		}
	}
	return ops
}

func restoring(t *coord.Topic) bool { return t != nil && t.Config.Mirror == coord.MirrorRestoring }

// pollDownloads opens the topics once a single poll finds all of them whole. An earlier
// result does not count, since an unclean election may have followed it.
func (d *driver) pollDownloads() error {
	if d.sweepDeadline != 0 {
		return d.awaitSweeps()
	}
	image := d.s.Node.Image()
	d.done = nil
	for i, p := range d.plan.partitions {
		if !restoring(image.TopicByID(d.plan.local(p).Topic)) {
			d.done.add(i)
		}
	}
	if err := d.poll(image); !d.copied() {
		return err
	}
	if err := d.update(func(st *state) { st.Job.Opening = true }); err != nil {
		return err
	}
	return d.steps(
		d.restoreItems,
		func() error { return d.restoreOffsets(image) },
		func() error { return d.restoreDelays(image) },
		d.importErasures,
		d.awaitCleaned,
		func() error { return d.openTopics(image) },
		d.awaitSweeps,
	)
}

// openTopics fails for a topic whose leader epochs are no longer those of image.
func (d *driver) openTopics(image *coord.Image) error {
	var first, rest []coord.ImportTopic
	for _, source := range slices.Backward(d.plan.Topics) { // the coordinators last
		t := image.TopicByID(d.plan.targets[source.ID].id)
		if !restoring(t) {
			continue
		}
		open := finishImport(t, slices.Contains(d.settings(source), sealed))
		if t.Config.DelayTarget != "" { // if @delays is open, its tombstones must be readable before the deliveries begin
			first = append(first, open)
		} else {
			rest = append(rest, open)
		}
	}
	return d.importTopics(append(first, rest...)...)
}

func finishImport(t *coord.Topic, seal bool) coord.ImportTopic {
	c := coord.ImportTopic{Step: coord.ImportFinish, ID: t.ID, Seal: seal}
	for _, p := range t.States {
		c.EpochSum += int64(p.LeaderEpoch)
	}
	return c
}

// discardTopics deletes the unfinished topics of a cancelled restore; see coord.ImportDiscard.
func (d *driver) discardTopics() error {
	var commands []coord.ImportTopic
	unfinished := map[wire.TopicID]bool{}
	for t := range d.s.Node.Image().AllTopics() {
		if restoring(t) {
			unfinished[t.ID] = true
			commands = append(commands, coord.ImportTopic{Step: coord.ImportDiscard, ID: t.ID})
		}
	}
	if err := d.update(func(*state) {}); err != nil { // fails if another driver has taken the job over
		return err
	}
	if err := d.importTopics(commands...); err != nil {
		return err
	}
	return d.warnOfTopics("the lost quorum may have opened these topics, so they are sealed instead of deleted, "+
		"and may be incomplete", func(t *coord.Topic) bool { return unfinished[t.ID] })
}
