package mirror

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/coord"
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
func (r *round) drainDelayTopics(done func(error)) {
	sealed := wire.Setting{Key: coord.KeyMirrorRole, Value: "sealed"}
	holdsRecords := func(p wire.PartitionDescription) bool { return p.Code != wire.CodeOK || p.Start < p.End }
	each(r.Service, r.topics, func(t wire.TopicMeta, done func(error)) {
		if _, linked := r.activeLink(t.Name); linked {
			done(nil)
			return
		}
		var resp wire.DescribeTopicsResponse
		fail := about("topic "+t.Name, done)
		r.source.ask(&wire.DescribeTopicsRequest{Topics: []string{t.Name}}, &resp, onSuccess(fail, func() {
			switch {
			case len(resp.Topics) != 1 || resp.Topics[0].Code != wire.CodeOK:
				fail(errNotDescribed) // if it is a delay topic, sealing its target would strand its records
			case !isDelayTopic(resp.Topics[0].Settings):
				done(nil)
			case !slices.Contains(resp.Topics[0].Settings, sealed):
				r.source.ask(&wire.AlterTopicRequest{Name: t.Name, Set: []wire.Setting{sealed}}, new(wire.AlterTopicResponse), onSuccess(fail, func() { done(errWait) }))
			case slices.ContainsFunc(resp.Topics[0].Partitions, holdsRecords):
				fail(errDelaysNotTaken)
			default:
				done(nil)
			}
		}))
	}, done)
}
