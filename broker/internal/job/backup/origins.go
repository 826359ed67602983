package backup

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// minRestoredEpoch is the lowest leader epoch of a topic that has ever been restored.
const minRestoredEpoch = 1000

// originItems returns the origins for a backup.
func originItems(image *coord.Image) (items []repo.Item) {
	for _, op := range ownership.ForBackup(image) {
		items = append(items, repo.Item{Table: op.Table, Key: op.Key, Value: op.Value})
	}
	return items
}

// isLevel3Origin reports whether an item is an origin that a backup of format 1 keeps in the table of the handlers.
func isLevel3Origin(table, key string) bool {
	return table == ownership.Table && !wire.IsDeadLetterTopic(key)
}

// lineageOf returns which topics of a backup hold the records of others.
func lineageOf(m *repo.Manifest) ownership.Lineage {
	var names []string
	created, recorded := map[int64]int{}, map[string]bool{}
	for _, t := range m.Topics {
		names = append(names, t.Name)
		if t.ID >= wire.FirstUserTopic {
			created[t.Created]++
		}
	}
	l := ownership.LineageOf(names)
	for _, item := range m.Items {
		l.AddItem(item.Table, item.Key)
		if item.Table == ownership.OriginTable {
			recorded[item.Key] = true
		}
	}
	for _, t := range m.Topics {
		// A restored copy has its original's time of creation.
		likeCopy := ownership.MayBeRenamed(t.Name, t.ID) && created[t.Created] > 1 &&
			slices.ContainsFunc(t.Partitions, func(p *repo.Partition) bool { return p.Epoch >= minRestoredEpoch })
		if (likeCopy || wire.IsDeadLetterTopic(t.Name)) && !recorded[t.Name+"/"] {
			l.AddUnknown(t.Name)
		}
		for _, s := range coord.CanonicalSettings(t.Settings) {
			if s.Key == "delay.target" && s.Value != "none" {
				l.AddDelayTopic(t.Name, s.Value)
			}
		}
	}
	return l
}

// recordOrigins makes the denials on a topic cover its copy under another name, and those
// of its records in single restored topics. It runs before the topics can be read.
func (d *driver) recordOrigins() error {
	for {
		ops, err := d.missingOrigins()
		if err != nil || len(ops) == 0 {
			return err
		}
		put := func(guard coord.Op) coord.Command { return ownership.FirstPut(append([]coord.Op{guard}, ops...)) }
		if err := d.submit(put); err != nil {
			return err
		}
	}
}

func (d *driver) missingOrigins() (ops []coord.Op, _ error) {
	image := d.s.Node.Image()
	for _, t := range d.plan.Topics {
		if d.wholeCluster() && !ownership.MayBeRenamed(t.Name, t.ID) { // the names stay, and the table is restored
			continue
		}
		to := d.plan.targets[t.ID]
		restored := image.TopicByID(to.id)
		if restored == nil {
			return nil, waiting("topic %s is being created", to.name)
		}
		origins := append(d.plan.lineage.Origins(t.Name), t.Name)
		if d.wholeCluster() { // the indirect ones follow from the other topics
			origins = slices.Compact(slices.Sorted(slices.Values(d.plan.lineage[t.Name])))
		}
		ops = append(ops, ownership.RecordOrigins(image, restored, origins)...)
		if ownership.MayBeRenamed(to.name, to.id) {
			ops = append(ops, ownership.RecordComplete(image, restored)...)
		}
	}
	return ops, nil
}
