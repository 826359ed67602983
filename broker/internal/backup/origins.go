package backup

import (
	"github.com/teralog/teralog/broker/internal/backup/repo"
	"github.com/teralog/teralog/broker/internal/ownership"
	"github.com/teralog/teralog/coord"
)

// lineageOf returns which topics of a backup hold the records of others.
func lineageOf(m *repo.Manifest) ownership.Lineage {
	var names []string
	for _, t := range m.Topics {
		names = append(names, t.Name)
	}
	l := ownership.LineageOf(names)
	for _, item := range m.Items {
		l.AddItem(item.Table, item.Key)
	}
	for _, t := range m.Topics {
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
func (d *driver) recordOrigins(done func(error)) {
	var ops []coord.Op
	image := d.s.Node.Image()
	for _, t := range d.plan.Topics {
		if d.wholeCluster() { // the names stay, and the table is restored
			break
		}
		to := d.plan.targets[t.ID]
		restored := image.TopicByID(to.id)
		if restored == nil {
			done(waiting("topic %s is being created", to.name))
			return
		}
		ops = append(ops, ownership.RecordOrigins(image, restored, append(d.plan.lineage.Origins(t.Name), t.Name))...)
	}
	if len(ops) == 0 {
		done(nil)
		return
	}
	put := func(guard coord.Op) coord.Command { return ownership.FirstPut(append([]coord.Op{guard}, ops...)) }
	d.sequence(done, d.submit(put), d.recordOrigins)
}
