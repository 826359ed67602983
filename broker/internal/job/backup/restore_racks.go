package backup

import (
	"slices"
	"strconv"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A backup is often restored because sites are gone, so min.insync.racks comes back only where
// the running brokers can meet it. For a topic's own value, coord.ImportTopic decides that.

func isMinRacks(s wire.Setting) bool { return s.Key == coord.KeyMinRacks }

// minRacks returns the first min.insync.racks among settings, or 0.
func minRacks(settings []wire.Setting) (racks int) {
	if at := slices.IndexFunc(settings, isMinRacks); at >= 0 {
		racks, _ = strconv.Atoi(settings[at].Value) // the old cluster accepted it
	}
	return racks
}

// restorableDefaults leaves out min.insync.racks if this cluster has its own, or cannot meet it.
func (d *driver) restorableDefaults() []wire.Setting {
	image := d.s.Node.Image()
	var hosts []wire.NodeID
	for _, b := range image.Brokers() {
		if b.Active() && b.Pool == "" {
			hosts = append(hosts, b.Node)
		}
	}
	_, err := image.Preview(coord.AlterDefaults{Set: d.plan.Defaults}, d.s.Node.Now())
	if err == nil && minRacks(image.TopicDefaults()) == 0 && image.Spans(hosts, minRacks(d.plan.Defaults)) {
		return d.plan.Defaults
	}
	return slices.DeleteFunc(slices.Clone(d.plan.Defaults), isMinRacks)
}

func (d *driver) warnOfLowerMinRacks() error {
	had := map[wire.TopicID]int{}
	for _, t := range d.plan.Topics {
		had[d.plan.targets[t.ID].id] = minRacks(slices.Concat(d.settings(t), d.plan.Defaults))
	}
	return d.warnOfTopics("these topics have a lower min.insync.racks than in the backup",
		func(t *coord.Topic) bool { return int(t.Config.MinRacks) < had[t.ID] })
}
