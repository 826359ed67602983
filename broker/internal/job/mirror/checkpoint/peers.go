package checkpoint

import (
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// The actions of a wire.MirrorCutRequest within a mirror's cluster. Each has an order.
const (
	ActProgress   = cut.FirstStandbyAction + iota // to leaders; returns their progress as data
	ActBounds                                     // to all brokers, with bounds as data
	ActScan                                       // to leaders; returns Tails
	ActPreview                                    // to the checkpointer; returns a mirrorcheck.Takeover
	ActCopies                                     // to a delay coordinator, with pages as data; returns []delay.CopyList
	actActivate                                   // likewise, with a cut.Part of spans; returns whether more remains
	ActQuarantine                                 // likewise; returns whether more remains
	actCount                                      // likewise; returns a delay.Count
	ActActivity                                   // to all brokers, from feature.LargeCuts; returns a quiet
	ActCancel                                     // to the checkpointer, from feature.DelayCancellations
	ActCompacted                                  // to replicas, from feature.MirrorRewinds; returns whether compaction has passed the start of one of Tails
)

// A Request is refused unless the receiver has the same version of the mirror's record.
type Request struct {
	Mirror  string
	Version int64
	Epoch   wire.Epoch       // of the checkpointer; for ActCopies, actActivate and actCount
	Tails   []fetch.Tail     `json:",omitzero"`
	Change  delay.CopyChange `json:",omitzero"`
	Target  wire.PartitionID `json:",omitzero"`

	Boundary wire.Offset `json:",omitzero"`  // for ActQuarantine
	Topics   []string    `json:",omitempty"` // for ActProgress; without any, or on a broker of level 4, all

	BoundsBefore, Bounds fetch.BoundsVersion `json:",omitzero"` // for ActBounds, from feature.LargeCuts
}

// ErrOtherVersion refuses a Request for another version of the record.
var ErrOtherVersion = wire.Errorf(wire.CodeBusy, "a broker has another version of the mirror")

// AskPeer sends a Request to a broker of this cluster, decodes the response into result, and returns its data.
func AskPeer(co *task.Coro, s *host.Host, node wire.NodeID, action uint8, o Request, result any, data ...[]byte) ([][]byte, error) {
	limit := fetch.AppendTimeout
	if action == ActProgress || action == ActActivity {
		limit = time.Second
	}
	return cut.Call(co, s.Net, node, limit, cut.NewRequest(action, o, data...), result)
}

func delayCoordinator(co *task.Coro, s *host.Host, target wire.PartitionID) (wire.NodeID, error) {
	return task.Await(co, func(done func(wire.NodeID, error)) {
		s.Coordinators.Locator.Find(wire.DelayCoordinator, target.String(), func(n wire.NodeID, _ int32, err error) { done(n, err) })
	})
}

// AskDelays repeats an order to the delay coordinator of its target until nothing remains.
func AskDelays(co *task.Coro, s *host.Host, action uint8, o Request, data ...[]byte) error {
	node, err := delayCoordinator(co, s, o.Target)
	for more := true; more && err == nil; {
		_, err = AskPeer(co, s, node, action, o, &more, data...)
	}
	return err
}

// ServeDelays carries out an action for a local delay coordinator. Any goroutine may call it.
func (o *Request) ServeDelays(s *host.Host, action uint8, data [][]byte, reply func(wire.Message, error)) {
	fence := func() error {
		image := s.Image()
		item, _ := image.Get(meta.MirrorsTable, o.Mirror)
		if store := image.Partition(meta.StorePartition); item.Version != o.Version || store == nil || store.LeaderEpoch != o.Epoch {
			return ErrOtherVersion
		}
		if p, err := s.Data.Leader(wire.PartitionID{Topic: coord.DelaysTopic, Partition: o.Change.Shard}); err == nil && len(o.Change.Add) > 0 {
			return s.Data.Admission.CheckDisk(p.Dir(), admission.Refuse)
		}
		return nil
	}
	respond := func(more bool, err error) { reply(cut.NewResponse(more), err) }
	switch c := s.Coordinators.Delays.Coordinator(); {
	case action == ActCopies:
		c.ChangeCopies(o.Change, data, fence, func(lists []delay.CopyList, err error) { reply(cut.NewResponse(lists), err) })
	case action == actCount:
		c.CountPending(o.Target, fence, func(n delay.Count, err error) { reply(cut.NewResponse(n), err) })
	case action == ActQuarantine:
		c.Quarantine(o.Target, o.Boundary, respond)
	case action == actActivate && len(data) == 1:
		if p, err := cut.ParsePart(data[0]); err != nil {
			reply(nil, err)
		} else {
			ApplyPart(c, o.Target, p, o.Boundary, fence, respond)
		}
	default:
		reply(nil, host.Invalid("there is no action %d on a cut", action))
	}
}

// ApplyPart makes the records of a part pending for a target, or applies its tombstones in that
// target's shard. The caller repeats it while done reports more.
func ApplyPart(c *delay.Coordinator, target wire.PartitionID, p *cut.Part, boundary wire.Offset, fence func() error, done func(more bool, err error)) {
	switch {
	case len(p.Cancelled) > 0:
		req := brokerapi.CancelInShardRequest{Keys: p.Cancelled, Via: p.Name, Partition: p.Partition, Below: p.Below, Grown: p.Grown}
		c.CancelCopied(target, req, fence, done)
	case len(p.Untaken) > 0:
		c.Import(&wire.ImportDelaysRequest{Target: target, Records: p.Untaken}, fence, func(err error) { done(false, err) })
	default:
		c.Activate(target, p.Spans, boundary, fence, done)
	}
}
