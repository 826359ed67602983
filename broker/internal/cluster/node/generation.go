package node

import (
	"fmt"
	"log/slog"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/wire"
)

// PeerHello returns the greeting of the peer listeners; see package recovery. Its
// cluster id is zero until the node has one.
func (n *Node) PeerHello() wire.HelloResponse {
	if id := n.peerID.Load(); id != nil {
		return n.hello(*id)
	}
	return n.hello(wire.UUID{})
}

// rejoining reports whether the metadata log is still that of a superseded generation.
// Such a node only pulls, or several of them could revive the old quorum.
func (n *Node) rejoining() bool { return n.coord.Status().Last < n.guard.Index }

// noteRecovery checks and reports the first start after a recovery of the quorum, given current metadata.
func (n *Node) noteRecovery(image *coord.Image) error {
	if int64(image.Version())+1 < int64(n.guard.Index) {
		return exitcode.With(exitcode.Config, fmt.Errorf("%v, but this broker is the only voter of its own metadata; start it with empty data directories", n.guard.Generation))
	}
	if self := image.Broker(n.config.ID); self != nil && self.Epoch < int64(n.guard.Index) {
		n.env.Events.Record(events.QuorumRecovered, slog.Int("node", int(n.guard.Node)))
	}
	return nil
}

// RecoveredAt returns the time of the recovery that began this generation in Unix milliseconds,
// or 0. A generation that supersedes another has the later time.
func (n *Node) RecoveredAt() int64 { return n.guard.Time }

// EntriesAtStart returns the length of the metadata log that this process found on its disk. If the
// disk is an old copy, it lacks whatever the node did after those entries.
func (n *Node) EntriesAtStart() wire.Offset { return n.entriesAtStart }
