package mirror

import (
	"math"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/syncmap"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// The actions of a wire.MirrorCutRequest within a mirror's cluster. Each has an order.
const (
	actProgress   = cut.FirstStandbyAction + iota // to leaders; returns their progress as data
	actBounds                                     // to all brokers, with bounds as data
	actScan                                       // to leaders; returns Tails
	actPreview                                    // to the keeper; returns a mirrorcheck.Takeover
	actCopies                                     // to a delay coordinator, with pages as data; returns []delay.CopyList
	actActivate                                   // likewise, with a cut.Part of spans; returns whether more remains
	actQuarantine                                 // likewise; returns whether more remains
	actCount                                      // likewise; returns a delay.Count
	actQuiet                                      // to all brokers, from feature.LargeCuts; returns a quiet
	actCancel                                     // to the keeper, from feature.DelayCancellations
)

// An order is refused unless the receiver has the same version of the mirror's record.
type order struct {
	Mirror  string
	Version int64
	Epoch   wire.Epoch       // of the keeper; for actCopies, actActivate and actCount
	Tails   []tail           `json:",omitzero"`
	Change  delay.CopyChange `json:",omitzero"`
	Target  wire.PartitionID `json:",omitzero"`

	Boundary wire.Offset `json:",omitzero"` // for actQuarantine
}

var errOtherVersion = wire.Errorf(wire.CodeBusy, "a broker has another version of the mirror")

func askPeer(co *task.Coro, s *host, node wire.NodeID, action uint8, o order, result any, data ...[]byte) ([][]byte, error) {
	limit := appendTimeout
	if action == actProgress || action == actQuiet {
		limit = time.Second
	}
	return cut.Call(co, s.Net, node, limit, cut.NewRequest(action, o, data...), result)
}

func delayCoordinator(co *task.Coro, s *host, target wire.PartitionID) (wire.NodeID, error) {
	return task.Await(co, func(done func(wire.NodeID, error)) {
		s.Coordinators.Locator.Find(wire.DelayCoordinator, target.String(), func(n wire.NodeID, _ int32, err error) { done(n, err) })
	})
}

// askDelays repeats an order to the delay coordinator of its target until nothing remains.
func askDelays(co *task.Coro, s *host, action uint8, o order, data ...[]byte) error {
	node, err := delayCoordinator(co, s, o.Target)
	for more := true; more && err == nil; {
		_, err = askPeer(co, s, node, action, o, &more, data...)
	}
	return err
}

// ServePeer carries out an order of another broker.
func (s *Service) ServePeer(req *wire.MirrorCutRequest, reply func(wire.Message, error)) {
	var o order
	data, err := cut.Decode(req.Body, req.Data, &o)
	switch {
	case err != nil:
		reply(nil, err)
	case req.Action >= actCopies && req.Action != actQuiet && req.Action != actCancel:
		o.serveDelays(s.host, req.Action, data, reply)
	case !s.requests.TryTake(1):
		reply(nil, errBusy)
	default:
		var resp *wire.MirrorCutResponse
		s.coroutines.Go(func(co *task.Coro) (err error) {
			resp, err = s.serveOrder(co, &o, req.Action, data)
			return err
		}, func(err error) {
			s.requests.Give(1)
			reply(resp, err)
		})
	}
}

func (s *Service) serveOrder(co *task.Coro, o *order, action uint8, data [][]byte) (*wire.MirrorCutResponse, error) {
	r, k := s.mirrors[o.Mirror], s.keepers.find(o.Mirror)
	switch {
	case r == nil || r.version != o.Version:
		return nil, errOtherVersion
	case action == actProgress:
		return cut.NewResponse(nil, r.fetcher.appendProgress(nil)), nil
	case action == actBounds && len(data) == 1:
		s.bounds.set(r.id, data[0])
		return cut.NewResponse(nil), nil
	case action == actQuiet:
		return cut.NewResponse(k.quiet(r.hasTrouble())), nil
	case action == actScan:
		err := r.fetcher.scanTails(co, o.Tails)
		return cut.NewResponse(o.Tails), err
	case action == actCancel && k.loaded():
		return cut.NewResponse(nil), k.cancelExported(co, r.instance)
	case action == actPreview && k.loaded():
		return cut.NewResponse(k.preview(co, r.instance)), nil
	}
	return nil, wire.Errorf(wire.CodeBusy, "%v", errNoKeeper)
}

func (o *order) serveDelays(s *host, action uint8, data [][]byte, reply func(wire.Message, error)) {
	fence := func() error {
		image := s.Image()
		item, _ := image.Get(mirrorsTable, o.Mirror)
		if store := image.Partition(storePartition); item.Version != o.Version || store == nil || store.LeaderEpoch != o.Epoch {
			return errOtherVersion
		}
		if p, err := s.Data.Leader(wire.PartitionID{Topic: coord.DelaysTopic, Partition: o.Change.Shard}); err == nil && len(o.Change.Add) > 0 {
			return s.Data.Admission.CheckDisk(p.Dir(), admission.Refuse)
		}
		return nil
	}
	respond := func(more bool, err error) { reply(cut.NewResponse(more), err) }
	switch c := s.Coordinators.Delays.Coordinator(); {
	case action == actCopies:
		c.ChangeCopies(o.Change, data, fence, func(lists []delay.CopyList, err error) { reply(cut.NewResponse(lists), err) })
	case action == actCount:
		c.CountPending(o.Target, fence, func(n delay.Count, err error) { reply(cut.NewResponse(n), err) })
	case action == actQuarantine:
		c.Quarantine(o.Target, o.Boundary, respond)
	case action == actActivate && len(data) == 1:
		if p, err := cut.ParsePart(data[0]); err != nil {
			reply(nil, err)
		} else if len(p.Cancelled) > 0 {
			req := brokerapi.CancelInShardRequest{Keys: p.Cancelled, Via: p.Name, Partition: p.Partition, Below: p.Below, Grown: p.Grown}
			c.CancelCopied(o.Target, req, fence, respond)
		} else {
			c.Activate(o.Target, p.Spans, o.Boundary, fence, respond)
		}
	default:
		reply(nil, invalid("there is no action %d on a cut", action))
	}
}

func appendID(b []byte, id wire.PartitionID) []byte {
	return wire.Append32(wire.Append64(b, id.Topic), id.Partition)
}

func readID(r *wire.Reader) wire.PartitionID {
	return wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()}
}

func (r *runner) appendProgress(b []byte) []byte {
	now := r.Now().Wall
	for _, p := range r.partitions {
		if p.replica != nil {
			b = appendOffsets(appendID(b, p.ID), []wire.Offset{p.End, p.replica.View().Stable, p.intactFrom})
			b = wire.AppendBool(b, p.End < p.SourceEnd && p.progress(now).LagMillis >= joinLag.Milliseconds())
		}
	}
	return b
}

func readProgress(b []byte, progress map[wire.PartitionID]standby.Progress, lagging map[wire.TopicID]bool) {
	for r := wire.NewReader(b); r.Left() > 0 && r.Err() == nil; {
		id := readID(r)
		progress[id] = standby.Progress{End: wire.Offset(r.Varint()), Stable: wire.Offset(r.Varint()), IntactFrom: wire.Offset(r.Varint())}
		if r.Bool() {
			lagging[id.Topic] = true
		}
	}
}

// A bound keeps a copy in a state from which it can return to the cut. An outdated one is only stricter.
type bound struct {
	trim    wire.Offset // the records from here on stay
	settled wire.Offset // those from here on may be rewound or aborted
}

func appendBound(b []byte, id wire.PartitionID, x bound) []byte {
	return appendOffsets(appendID(b, id), []wire.Offset{x.trim, x.settled})
}

func readBounds(b []byte) map[wire.PartitionID]bound {
	all := map[wire.PartitionID]bound{}
	for r := wire.NewReader(b); r.Left() > 0 && r.Err() == nil; {
		id := readID(r)
		all[id] = bound{wire.Offset(r.Varint()), wire.Offset(r.Varint())}
	}
	return all
}

// bounds holds what the checkpointers have sent to this broker. It is safe for concurrent use.
type bounds struct {
	byMirror syncmap.Map // map[wire.PartitionID]bound by the record's id
}

// set replaces a mirror's bounds by the results of appendBound.
func (b *bounds) set(mirror wire.UUID, data []byte) { b.byMirror.Store(mirror, readBounds(data)) }

// drop forgets a mirror.
func (b *bounds) drop(mirror wire.UUID) { b.byMirror.Delete(mirror) }

// of is zero for a copy until its keeper has sent another.
func (b *bounds) of(image *coord.Image, id wire.PartitionID) bound {
	none := bound{math.MaxInt64, math.MaxInt64}
	t := image.TopicByID(id.Topic)
	if t == nil || t.Config.Mirror != coord.MirrorTarget {
		return none
	}
	item, _ := image.Get(linksTable, t.Name)
	item, linked := image.Get(mirrorsTable, wire.NewReader(item.Value).String())
	rec := readRecord(item)
	if !linked || rec.FromKafka() || image.Level() < feature.MirrorCuts {
		return none
	}
	if all, ok := b.byMirror.Load(rec.id); ok {
		return all.(map[wire.PartitionID]bound)[id]
	}
	return bound{}
}

// Settled returns the offset from which a partition must be neither compacted nor uploaded,
// because a forced promotion may take those records back.
func (s *Service) Settled(id wire.PartitionID) wire.Offset { return s.bounds.of(s.Image(), id).settled }
