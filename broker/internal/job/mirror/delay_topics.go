package mirror

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// isDelayTopic reports whether a source topic is a delay topic. Those are not copied:
// the copy would deliver again what the source has delivered.
func isDelayTopic(settings []wire.Setting) bool {
	return slices.ContainsFunc(settings, func(s wire.Setting) bool { return s.Key == "delay.target" && s.Value != "none" })
}

var errDelaysNotTaken = errors.New("this delay topic still holds records; if that lasts, `teralog cluster health` in the source says why")

// drainDelayTopics seals the source's delay topics and waits until they are empty, while
// their targets still take records. Those then move as pending ones.
func (r *round) drainDelayTopics(co *task.Coro) error {
	holdsRecords := func(p wire.PartitionDescription) bool { return p.Code != wire.CodeOK || p.Start < p.End }
	return each(co, r.topics, func(co *task.Coro, t wire.TopicMeta) error {
		if _, linked := r.activeLink(t.Name); linked {
			return nil
		}
		d, err := r.source.describe(co, t)
		switch {
		case err != nil: // if it is a delay topic, sealing its target would strand its records
		case !isDelayTopic(d.Settings):
		case !slices.Contains(d.Settings, sealed):
			req := &wire.AlterTopicRequest{Name: t.Name, Set: []wire.Setting{sealed}}
			if err = r.source.ask(co, req, new(wire.AlterTopicResponse)); err == nil {
				return errWait
			}
		case slices.ContainsFunc(d.Partitions, holdsRecords):
			err = errDelaysNotTaken
		}
		return about("topic "+t.Name, err)
	})
}
