package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// activeLink returns the link of a topic that this mirror writes.
func (r *round) activeLink(name string) (meta.Link, bool) {
	l, ok := meta.LinkOf(r.Image(), r.Name, name)
	return l, ok && !l.Promoted()
}

func (r *round) listSource(co *task.Coro) (err error) {
	var topics []wire.TopicMeta
	switch {
	case r.State == wire.MirrorDraining && len(r.links) > 0: // a topic that the last listing lacks is left behind
		topics, err = r.Upstream.CurrentMetadata(co, r.links[0].Topic.Name, nil)
	case r.reconciler.changes.addr != "": // the listing must not be older than the changes that were reported
		topics, err = r.Upstream.MetadataAt(co, r.reconciler.changes.addr, nil)
	default:
		topics, err = r.Upstream.Metadata(co, nil)
	}
	// Two clusters with the same peer addresses have the same id, but no topic id in common.
	foreign := func(t wire.TopicMeta) bool { return t.Code == wire.CodeOK && r.Image().TopicByID(t.ID) == nil }
	if err == nil && r.dryRun && r.Upstream.SourceCluster == r.Cluster && !slices.ContainsFunc(topics, foreign) {
		err = errors.New("the source belongs to this cluster; run the command against the target " +
			"(if it is another cluster with the same peer addresses, create a topic there first)")
	}
	if err != nil {
		return suggestKafka(r.Record, err)
	}
	return r.selectTopics(co, slices.DeleteFunc(topics, func(t wire.TopicMeta) bool { return t.Code != wire.CodeOK }))
}

// syncTopics gives each source topic a local one with the same partitions and settings.
func (r *round) syncTopics(co *task.Coro) error {
	leftOut, void := &r.reconciler.leftOut, r.reconciler.void
	leftOut.unreadable = slices.DeleteFunc(leftOut.unreadable, func(name string) bool {
		_, linked := r.activeLink(name)
		return linked || !slices.ContainsFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == name })
	})
	due := slices.DeleteFunc(slices.Clone(r.topics), func(t wire.TopicMeta) bool {
		l, linked := r.activeLink(t.Name)
		return linked && len(t.Partitions) <= len(l.Topic.States) && (!r.refresh || r.described)
	})
	unexamined := void.find(co, r)
	visit := host.Each[wire.TopicMeta]
	if r.dryRun { // it copies no origins
		visit = r.Upstream.EachDescribed
	}
	failure := visit(co, due, func(co *task.Coro, t wire.TopicMeta) error {
		if _, linked := r.activeLink(t.Name); !linked && !r.MatchesTopic(t.Name) {
			if readable, err := leftOut.checkReadable(co, r, t); !readable {
				return host.About("topic "+t.Name, err)
			}
		}
		return host.About("topic "+t.Name, r.syncTopic(co, t))
	})
	return cmp.Or(failure, r.recordOrigins(co), leftOut.findHidden(co, r), unexamined, r.checkLeftovers(), void.drop(co, r))
}

func (r *round) syncTopic(co *task.Coro, t wire.TopicMeta) error {
	// A topic and its link appear together, possibly between these two reads.
	local := r.Image().Topic(t.Name)
	l, linked := r.activeLink(t.Name)
	switch {
	case local == nil:
		return r.createTopic(co, t)
	case !linked && r.FromKafka():
		return errors.New("it exists in this cluster; delete it or narrow --topics")
	case !linked && local.Config.DelayTarget != "", r.reconciler.void.has(local):
		return nil
	case !linked:
		return r.adoptTopic(co, t, local)
	case r.dryRun || l.Source != t.ID: // the leaders report a topic that was created again
		return nil
	case len(t.Partitions) > len(local.States):
		return r.Commit(co, r.Submit, coord.AddPartitions{ID: local.ID, Total: int32(len(t.Partitions))})
	case r.refresh:
		return r.followSettings(co, t, local)
	default:
		return nil
	}
}

func (r *round) createTopic(co *task.Coro, t wire.TopicMeta) error {
	settings, err := r.copyOrigins(co, t, nil)
	if err != nil || upstream.IsDelayTopic(settings) {
		return err
	}
	if r.FromKafka() {
		settings = kafkaSettings(settings, r.Tiered)
	}
	settings = r.settingsOfNew(settings)
	n := int32(len(t.Partitions))
	if r.dryRun {
		return r.validateTopic(co, coord.CreateTopic{Name: t.Name, Partitions: n, Replication: r.Replication, Settings: settings, ValidateOnly: true})
	}
	compacts := slices.ContainsFunc(settings, func(s wire.Setting) bool { return s.Key == "cleanup.policy" })
	return r.linkTopic(co, t, compacts, delay.VoidNone, coord.MirrorTopic{Name: t.Name, Partitions: n, Replication: r.Replication, Settings: settings})
}

// validateTopic checks that the mirror can create a topic. The running mirror may
// do so during the check.
func (r *round) validateTopic(co *task.Coro, cmd coord.CreateTopic) error {
	probe := cmd
	if kafkaconfig.IsInternalTopic(cmd.Name) && r.Image().AnyTopic(cmd.Name) == nil {
		probe.Name += ".dry-run" // a mirror may use a reserved name, which CreateTopic refuses
	}
	shape := fmt.Sprint(cmd.Partitions, cmd.Settings)
	if r.validated[shape] { // only the name is left to check
		if _, err := r.Image().Preview(probe, r.Now()); err == nil {
			return nil
		}
	}
	refused := r.Commit(co, r.Submit, probe)
	if refused == nil {
		r.validated[shape] = true
		return nil
	}
	if err := co.Wait(r.Barrier); err != nil {
		return err
	}
	if _, linked := r.activeLink(cmd.Name); linked {
		return nil
	}
	return refused
}

// linkTopic starts to copy t, once the source keeps its tombstones.
func (r *round) linkTopic(co *task.Coro, t wire.TopicMeta, compacts bool, voidsDelays delay.Void, cmd coord.MirrorTopic) error {
	topics, err := r.Upstream.CurrentMetadata(co, t.Name, []string{t.Name})
	if err != nil || len(topics) != 1 || topics[0].ID != t.ID {
		return cmp.Or(err, errors.New("a source broker showed a topic that has been deleted"))
	}
	starts, err := r.Upstream.Offsets(co, topics, wire.Earliest, false)
	if err == nil && compacts {
		err = r.hold(co, t.ID, []wire.Offset{0})
	}
	if err != nil {
		return err
	}
	cmd.Link = meta.Link{Mirror: r.Name, Source: t.ID, Starts: starts[t.ID], VoidsDelays: voidsDelays}.Op(t.Name)
	return r.changeTopic(co, cmd)
}

// suggestKafka adds a hint if a new source took the connection and did not answer. Kafka
// closes it at the first native frame, or waits for more.
func suggestKafka(rec meta.Record, err error) error {
	if rec.FromKafka() || rec.SourceCluster != (wire.UUID{}) || !errors.Is(err, wire.ErrConnLost) && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("%w; if the source is Kafka, write --source %s", err, health.Quote(wire.KafkaScheme+strings.Join(rec.Source, ",")))
}
