package node

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/cluster/liveness"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/repl"
)

// imageApplied follows each metadata change, once the replicas reflect it. old is nil
// at the start.
func (n *Node) imageApplied(old, image *coord.Image, s Subscriber) {
	n.countPeers(image)
	if old != nil {
		n.brokersChanged(old, image)
		for c := range image.Changes(old) {
			if c.New == nil && c.ID.Partition == 0 {
				s.TopicDeleted(c.ID.Topic)
			}
			reporter{n.env.Events}.partitionChanged(c)
			if p := n.Set().Replica(c.ID); p != nil {
				n.Set().Notify(p)
			}
		}
		if image.Level() != old.Level() {
			n.env.Events.Record(events.LevelRaised, slog.Int("feature_level", int(image.Level())))
		}
	}
	s.Changed(image)
}

// brokersChanged records the changes, and drops the connections to failed brokers.
func (n *Node) brokersChanged(old, image *coord.Image) {
	for _, now := range image.Brokers() {
		was, node := old.Broker(now.Node), slog.Int("node", int(now.Node))
		wasUp := was != nil && !was.Fenced
		if wasUp && (now.Fenced || now.Epoch != was.Epoch) {
			n.env.Events.Record(events.BrokerFenced, node, slog.Int64("epoch", was.Epoch), slog.String("reason", whyFenced(was, now)))
			for _, ch := range []peernet.Channel{peernet.Replication, peernet.CatchUp, peernet.Service, peernet.Audit} {
				n.net.Reset(now.Node, ch) // or calls to a hung broker would wait out their timeouts
			}
		}
		switch m := image.Demotion(now.Node); {
		case m.Equal(old.Demotion(now.Node)):
		case m.IsZero():
			n.env.Events.Record(events.BrokerRestored, node)
		default:
			n.env.Events.Record(events.BrokerDemoted, node, slog.String("reason", liveness.Explain(now, m)), slog.String("evidence", m.Evidence))
			if slices.Contains(m.Peers, n.config.ID) {
				n.net.Reset(now.Node, peernet.Service)
			}
		}
		if !now.Fenced && (!wasUp || now.Epoch != was.Epoch) {
			n.env.Events.Record(events.BrokerUnfenced, node, slog.Int64("epoch", now.Epoch))
		}
	}
}

func whyFenced(was, now *coord.Broker) string {
	switch {
	case now.Epoch != was.Epoch:
		return fmt.Sprintf("a new process has registered (broker epoch %d)", now.Epoch)
	case now.Stopping:
		return "it was shut down, and " + now.Reason
	}
	return now.Reason
}

// onReplicaEvent receives the events of the replica set, on any goroutine.
func (n *Node) onReplicaEvent(e repl.Event) {
	n.reconciler.Observe(e)
	reporter{n.env.Events}.replicaEvent(n.Image(), e)
	if e.Kind == repl.DirectoryFailed {
		n.dirFailed(e)
	}
}

// dirFailed ends the process if it cannot do without the directory. Each fails once.
func (n *Node) dirFailed(e repl.Event) {
	if errors.Is(e.Err, repl.ErrHangs) {
		n.hungOnce.Do(func() { close(n.hung) })
	}
	switch {
	case e.Dir == n.dirs.Metadata():
		n.control.fail(metadataLost(e.Err))
	case n.dirs.noneLeft():
		n.control.fail(exitcode.With(exitcode.IO, errNoneLeft))
	}
}
