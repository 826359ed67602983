package backup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/action"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// rounds are the released names of the orders: the bodies of Backup requests between brokers.
var rounds = action.Table[string]{
	"survey": surveyOrder{}, "hold": holdOrder{}, "mark-groups": markGroupsOrder{}, "mark-delays": markDelaysOrder{},
	"mark-topics": markTopicsOrder{}, "release": releaseOrder{}, "collect": collectOrder{},
	"pause-cuts": pauseOrder{}, "mirror-cuts": pageOrder{}, "copy": copyOrder{}, "probe": probeOrder{},
	"apply-delays": applyOrder{}, "count-delays": countOrder{},
}

// An envelope is part of every order.
type envelope struct {
	Job      string
	Metadata wire.Offset // the version that the broker must have
}

// A cutAttempt is part of the orders of a cut.
type cutAttempt struct {
	envelope
	Token wire.UUID
	Limit time.Duration // of the hold
}

// A cutOrder is any order with a cutAttempt.
type cutOrder interface{ token() wire.UUID }

func (a cutAttempt) token() wire.UUID { return a.Token }

// The orders of a cut; see the type cut. The last two go only to the leader of @mirrors.
type (
	surveyOrder     struct{ cutAttempt }
	holdOrder       struct{ cutAttempt }
	markGroupsOrder struct{ cutAttempt }
	markDelaysOrder struct{ cutAttempt }
	markTopicsOrder struct{ cutAttempt }
	releaseOrder    struct{ cutAttempt }
	collectOrder    struct{ cutAttempt } // gets Positions or a Problem
	pauseOrder      struct{ cutAttempt }
	pageOrder       struct {
		cutAttempt
		From int `json:",omitzero"` // the first byte of the Page that it gets
	}
)

// The other orders. The last two go only to a delay coordinator, in the restore of a standby.
type (
	copyOrder struct { // gets Done, Bytes and any Problem
		envelope
		Plan int    `json:",omitzero"`
		Done bitmap `json:",omitzero"` // the partitions that need no more work
	}
	probeOrder struct{ envelope } // gets Free, in the dry run of a restore
	countOrder struct {           // gets Pending
		envelope
		Target wire.PartitionID
	}
	applyOrder struct { // gets More
		countOrder
		Part []byte // see delaysTable
	}
)

func newOrder(o any) *wire.BackupRequest {
	return &wire.BackupRequest{Body: fmt.Sprintf(`{"Round":%q,%s`, rounds.Selector(o), encode(o)[1:])}
}

// parseOrder is the inverse of newOrder. It also returns the order's Metadata.
func parseOrder(m *wire.BackupRequest) (o any, metadata wire.Offset, err error) {
	var head struct {
		Round string
		envelope
	}
	if err = json.Unmarshal([]byte(m.Body), &head); err == nil {
		o, err = rounds.Decode(head.Round, []byte(m.Body))
	}
	return o, head.Metadata, err
}

// A report is the response to an order.
type report struct {
	Positions []byte    `json:",omitzero"`
	Page      []byte    `json:",omitzero"` // of the mirrors' snapshot
	Done      bitmap    `json:",omitzero"`
	Bytes     int64     `json:",omitzero"`
	Free      int64     `json:",omitzero"` // bytes on the disks
	Code      wire.Code `json:",omitzero"` // of Problem
	Problem   string    `json:",omitzero"`
	More      bool      `json:",omitzero"` // the order must be repeated
	Pending   int64     `json:",omitzero"` // delayed records
}

// A bitmap is a set of indexes into a plan's partitions.
type bitmap []byte

func (b bitmap) has(i int) bool { return i/8 < len(b) && b[i/8]>>(i%8)&1 == 1 }

func (b *bitmap) add(i int) {
	for len(*b) <= i/8 {
		*b = append(*b, 0)
	}
	(*b)[i/8] |= 1 << (i % 8)
}

// ServePeer carries out an order of the controller.
func (s *Service) ServePeer(m *wire.BackupRequest, reply func(wire.Message, error)) {
	respond := func(r report, err error) { reply(&wire.BackupResponse{Body: encode(r)}, err) }
	o, metadata, err := parseOrder(m)
	serve := func(err error) {
		if err == nil && !s.start(o, respond) {
			err = errBusy
		}
		if err != nil {
			reply(nil, err)
		}
	}
	if err != nil {
		reply(nil, invalid("backup order: %v", err))
	} else if s.Node.Image().Version() < metadata {
		s.Node.Barrier(serve)
	} else {
		serve(nil)
	}
}

// start passes an order to the queue that runs it, and returns false if that is full.
func (s *Service) start(order any, respond func(report, error)) bool {
	switch o := order.(type) {
	case applyOrder:
		fence := func(cancels bool) func() error { return s.delayFence(o.countOrder, cancels) }
		checkpoint.ApplyPart(s.Delays, o.Target, o.Part, 0, fence, func(more bool, err error) { respond(report{More: more}, shard.ListingError(err)) })
	case countOrder:
		s.Delays.CountPending(o.Target, s.delayFence(o, false), func(n delay.Count, err error) { respond(report{Pending: n.Pending}, shard.ListingError(err)) })
	case probeOrder:
		return s.listings.Submit(func() { respond(s.probe(o)) }, func() { respond(report{}, task.ErrPanic) })
	case copyOrder:
		return s.cutter.queue.Submit(func() { respond(s.worker.poll(o)) }, nil)
	case cutOrder:
		return s.cutter.queue.Submit(func() { s.cutter.serve(o, respond) }, nil)
	}
	return true
}

func (d *driver) envelope(image *coord.Image) envelope {
	return envelope{d.job.Job.Job, image.Version()}
}

// orderTimeout is longer than any hold.
const orderTimeout = 3 * time.Second

func (d *driver) call(co *task.Coro, node wire.NodeID, req, resp wire.Message) error {
	send := func(done func(error)) { d.s.Node.Net().Call(node, peernet.Service, req, resp, done) }
	_, err := task.AwaitWithin(co, orderTimeout, wire.CodeTimeout, task.NoValue(send))
	return err
}

// broadcast sends an order to brokers, and returns their reports and one of their errors.
func (d *driver) broadcast(nodes []wire.NodeID, o any) ([]report, error) {
	reports, errs := make([]report, len(nodes)), make([]error, len(nodes))
	req := newOrder(o)
	panicked := task.Each(d.co, len(nodes), nodes, func(co *task.Coro, node wire.NodeID) error {
		i, resp := slices.Index(nodes, node), new(wire.BackupResponse)
		err := d.call(co, node, req, resp)
		if err == nil {
			err = json.Unmarshal([]byte(resp.Body), &reports[i])
		}
		if err != nil {
			errs[i] = fmt.Errorf("broker %d: %w", node, err)
		}
		return nil
	})
	return reports, cmp.Or(panicked, cmp.Or(errs...))
}

// waiting returns an error that passes by itself.
func waiting(format string, args ...any) error { return wire.Errorf(wire.CodeBusy, format, args...) }

// overtaken returns the error for records that are no longer as they were at the cut.
func overtaken(p *repo.Partition, how string) error {
	return wire.Errorf(wire.CodeTruncated, "%v %s before it was uploaded", p, how)
}

// lasting reports whether an error needs an operator.
func lasting(err error) bool {
	switch wire.CodeOf(err) {
	case wire.CodeCorrupt, wire.CodeInvalidRequest, wire.CodeInvalidName, wire.CodeInvalidSetting, wire.CodeTopicExists,
		wire.CodeDenied, wire.CodeUnsupported, wire.CodeTooLarge, wire.CodeQuota, wire.CodeStoreKey:
		return true
	}
	return false
}

var errStale = waiting("the job has moved on")
