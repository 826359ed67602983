package checkpoint

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/action"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Actions are the released actions of a wire.MirrorCutRequest between the brokers of a standby.
var Actions = action.Table[uint8]{
	16: ProgressRequest{}, 17: BoundsRequest{}, 18: ScanRequest{}, 19: PreviewRequest{}, 20: CopiesRequest{}, 21: activateRequest{},
	22: QuarantineRequest{}, 23: countRequest{}, 24: ActivityRequest{}, 25: CancelRequest{}, 26: CompactedRequest{},
}

// An Address says for which version of a mirror's record a request is. A broker with another refuses it.
type Address struct {
	Mirror  string
	Version int64
	Epoch   wire.Epoch // of the checkpointer; only a delay coordinator checks it
}

// AddressOf returns the address of a record.
func AddressOf(r meta.Record) Address { return Address{Mirror: r.Name, Version: r.Version} }

// Addressee returns the Address of the request that embeds it.
func (a Address) Addressee() Address { return a }

// The requests to the brokers that copy records.
type (
	// A ProgressRequest gets a leader's progress as data. Without topics, it covers all.
	ProgressRequest struct {
		Address
		Topics []string `json:",omitempty"`
	}
	// A BoundsRequest has the arguments of fetch.Bounds.Set, with the bounds as data. It gets fetch.Fetcher.Crowding.
	BoundsRequest struct {
		Address
		BoundsBefore, Bounds fetch.BoundsVersion `json:",omitzero"`
	}
	// A ScanRequest gets its tails back from their leader, advanced by fetch.Fetcher.ScanTails.
	ScanRequest struct {
		Address
		Tails []fetch.Tail
	}
	// A CompactedRequest asks a replica whether compaction has passed the start of one of the tails.
	CompactedRequest ScanRequest
	// An ActivityRequest gets any broker's Activity.
	ActivityRequest struct{ Address }
	// A PreviewRequest gets a mirrorcheck.Takeover from the checkpointer.
	PreviewRequest struct{ Address }
	// A CancelRequest makes the checkpointer run CancelExported.
	CancelRequest struct{ Address }
)

// The requests to a delay coordinator.
type (
	// A CopiesRequest has the pages that it adds as data, and gets a list of delay.CopyList.
	CopiesRequest struct {
		Address
		Change delay.CopyChange
	}
	// An activateRequest has a part for ApplyPart as data. The response says whether to repeat it.
	activateRequest struct {
		Address
		Target   wire.PartitionID
		Boundary wire.Offset `json:",omitzero"`
	}
	// A QuarantineRequest sets aside a partition's pending records. The response says whether to repeat it.
	QuarantineRequest activateRequest
	// A countRequest gets a delay.Count.
	countRequest struct {
		Address
		Target wire.PartitionID
	}
)

// ErrOtherVersion refuses a request with another Address.
var ErrOtherVersion = wire.Errorf(wire.CodeBusy, "a broker has another version of the mirror")

// AskPeer sends one of Actions to a broker of this cluster, decodes the response into result, and returns its data.
func AskPeer(co *task.Coro, s *host.Host, node wire.NodeID, body, result any, data ...[]byte) ([][]byte, error) {
	limit := fetch.AppendTimeout
	switch body.(type) {
	case ProgressRequest, ActivityRequest:
		limit = time.Second
	}
	return cut.Call(co, s.Net, node, limit, cut.NewRequest(Actions, body, data...), result)
}

func delayCoordinator(co *task.Coro, s *host.Host, target wire.PartitionID) (wire.NodeID, error) {
	return task.Await(co, func(done func(wire.NodeID, error)) {
		s.Coordinators.Locator.Find(wire.DelayCoordinator, target.String(), func(n wire.NodeID, _ int32, err error) { done(n, err) })
	})
}

// AskDelays repeats a request to the delay coordinator of a partition until nothing remains.
func AskDelays(co *task.Coro, s *host.Host, target wire.PartitionID, body any, data ...[]byte) error {
	node, err := delayCoordinator(co, s, target)
	for more := true; more && err == nil; {
		_, err = AskPeer(co, s, node, body, &more, data...)
	}
	return err
}

// fence returns the check that a delay coordinator makes before it acts for the checkpointer at a.
func (a Address) fence(s *host.Host, change delay.CopyChange) func() error {
	return func() error {
		image := s.Image()
		item, _ := image.Get(meta.MirrorsTable, a.Mirror)
		if store := image.Partition(meta.StorePartition); item.Version != a.Version || store == nil || store.LeaderEpoch != a.Epoch {
			return ErrOtherVersion
		}
		if p, err := s.Data.Leader(wire.PartitionID{Topic: coord.DelaysTopic, Partition: change.Shard}); err == nil && len(change.Add) > 0 {
			return s.Data.Admission.CheckDisk(p.Dir(), admission.Refuse)
		}
		return nil
	}
}

// ServeDelays carries out a request if it is for a delay coordinator, and reports whether it is. Any goroutine may call it.
func ServeDelays(s *host.Host, body any, data [][]byte, reply func(wire.Message, error)) bool {
	c, respond := s.Coordinators.Delays.Coordinator(), func(more bool, err error) { reply(cut.NewResponse(more), err) }
	switch q := body.(type) {
	case CopiesRequest:
		c.ChangeCopies(q.Change, data, q.fence(s, q.Change), func(lists []delay.CopyList, err error) { reply(cut.NewResponse(lists), err) })
	case countRequest:
		c.CountPending(q.Target, q.fence(s, delay.CopyChange{}), func(n delay.Count, err error) { reply(cut.NewResponse(n), err) })
	case QuarantineRequest:
		c.Quarantine(q.Target, q.Boundary, respond)
	case activateRequest:
		ApplyPart(c, q.Target, slices.Concat(data...), q.Boundary, func(bool) func() error { return q.fence(s, delay.CopyChange{}) }, respond)
	default:
		return false
	}
	return true
}

// ApplyPart makes the records of an encoded part pending for a target, or applies its tombstones in that
// target's shard. fence is told which of the two it guards. The caller repeats the call while done reports more.
func ApplyPart(c *delay.Coordinator, target wire.PartitionID, encoded []byte, boundary wire.Offset, fence func(cancels bool) func() error, done func(more bool, err error)) {
	part, err := cut.ParsePart(encoded)
	switch p := part.(type) {
	case *cut.CancelPart:
		c.CancelCopied(target, p.Request, fence(true), done)
	case *cut.UntakenPart:
		c.Import(&peer.ImportDelaysRequest{Target: target, Records: p.Records}, fence(false), func(err error) { done(false, err) })
	case *cut.PendingPart:
		c.Activate(target, p.Spans, boundary, fence(false), done)
	default:
		done(false, cmp.Or(err, host.Invalid("the part has no delayed records")))
	}
}
