package coord

import (
	"cmp"
	"strings"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// MaxMetadataBytes is the Image.Bytes from which topics, partitions and settings can no longer be added.
// Tables take tableReserve more, so that uploads go on. The rest of a snapshot's 256 MiB is left
// for elections and audit records, which are never refused for it.
const MaxMetadataBytes = 192 << 20

const tableReserve = 32 << 20

// Generous sizes in a snapshot.
const (
	topicBytes     = 64
	epochBytes     = 5
	partitionBytes = 32
	replicaBytes   = 24
)

// Bytes estimates the size of the metadata's snapshot from above.
func (i *Image) Bytes() int {
	bytes := i.definitionBytes + i.partitions*partitionBytes
	for load := range cow.Values(i.loads) {
		bytes += load.Replicas * replicaBytes
	}
	for _, size := range i.TableSizes {
		bytes += size
	}
	return bytes
}

// countDefinitions completes an image that follows old, which may be nil.
func (i *Image) countDefinitions(old *Image) {
	old = cmp.Or(old, emptyImage)
	bytes := old.definitionBytes
	i.redefined = old.DefinitionsVersion()
	for before, after := range i.TopicChanges(old) {
		bytes += after.definitionBytes() - before.definitionBytes()
		if before == nil || after == nil || before.Name != after.Name || before.Config != after.Config || before.PurgeAt != after.PurgeAt ||
			len(before.States) != len(after.States) {
			i.redefined = i.version + 1
		}
	}
	for before, after := range cow.Diff(i.deleted, old.deleted) {
		bytes += after.deletedBytes() - before.deletedBytes()
	}
	i.definitionBytes = bytes
}

func (t *Topic) definitionBytes() int {
	if t == nil {
		return 0
	}
	bytes := topicBytes + len(t.Name) + settingsBytes(t.Settings)
	for _, g := range t.Growths {
		bytes += len(g.Epochs) * epochBytes
	}
	return bytes
}

// deletedBytes includes the replicas, which no broker's Load counts any more.
func (t *Topic) deletedBytes() int {
	if t == nil {
		return 0
	}
	return t.definitionBytes() + len(t.States)*t.Replication()*replicaBytes
}

func settingsBytes(settings []wire.Setting) (bytes int) {
	for _, s := range settings {
		bytes += len(s.Key) + len(s.Value) + 4
	}
	return bytes
}

// checkSize refuses a decision that adds to metadata that is full.
func (d *decision) checkSize(cmd Command) error {
	bytes := d.image.Bytes()
	if bytes < MaxMetadataBytes {
		return nil
	}
	_, puts := unwrap(cmd).(Put)
	for _, r := range d.records {
		if d.addsToTopics(r) || puts && bytes >= MaxMetadataBytes+tableReserve && d.addsToTable(r) {
			const format = "the cluster's metadata takes %d MiB, and the limit is %d MiB; delete topics or remove long settings"
			return wire.Errorf(wire.CodeQuota, format, bytes>>20, MaxMetadataBytes>>20)
		}
	}
	return nil
}

func (d *decision) addsToTopics(r record) bool {
	const shortSettings = 64 // bytes; enough for a hold, a seal or a shorter retention
	switch r := r.(type) {
	case topicAdded:
		return !r.topic.Internal()
	case topicCreated, topicGrown:
		return true
	case topicAltered:
		old := d.image.TopicByID(r.id)
		return old != nil && settingsBytes(r.settings) > settingsBytes(old.Settings)+shortSettings
	}
	return false
}

func (d *decision) addsToTable(r record) bool {
	set, ok := r.(itemSet)
	if !ok || set.op.Delete || strings.HasPrefix(set.op.Table, AuditTable) { // the trail must go on
		return false
	}
	old, exists := d.image.Get(set.op.Table, set.op.Key)
	return !exists || len(set.op.Value) > len(old.Value)
}
