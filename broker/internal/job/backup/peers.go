package backup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// A round is a step that the driver has all brokers take.
type round string

const (
	survey      round = "survey"
	hold        round = "hold"
	markGroups  round = "mark-groups"
	markDelays  round = "mark-delays"
	markTopics  round = "mark-topics"
	release     round = "release"
	mirrorCuts  round = "mirror-cuts" // only the leader of @mirrors, from feature.StandbyBackups
	pauseCuts   round = "pause-cuts"  // likewise
	collect     round = "collect"
	copyRecords round = "copy"
	probe       round = "probe"        // in the dry run of a restore
	applyDelays round = "apply-delays" // only a delay coordinator, in the restore of a standby
	countDelays round = "count-delays" // likewise
)

// An order is the body of a Backup request between brokers.
type order struct {
	Round    round
	Job      string
	Metadata wire.Offset      // the version that the broker must have
	Token    wire.UUID        `json:",omitzero"` // of one attempt at a cut
	Limit    time.Duration    `json:",omitzero"` // of the hold
	From     int              `json:",omitzero"` // the first byte of a Page
	Plan     int              `json:",omitzero"`
	Done     bitmap           `json:",omitzero"` // the partitions that need no more work
	Target   wire.PartitionID `json:",omitzero"` // of delayed records
	Part     []byte           `json:",omitzero"` // see delaysTable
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
	var o order
	serve := func(err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		if o.Round == applyDelays || o.Round == countDelays {
			s.serveDelays(o, respond)
			return
		}
		if o.Round == probe {
			if !s.listings.Submit(func() { respond(s.probe(o)) }, func() { reply(nil, task.ErrPanic) }) {
				reply(nil, errBusy)
			}
			return
		}
		run := func() { s.cutter.serve(o, respond) }
		if o.Round == copyRecords {
			run = func() { respond(s.worker.poll(o)) }
		}
		if !s.cutter.queue.Submit(run, nil) {
			reply(nil, errBusy)
		}
	}
	if err := json.Unmarshal([]byte(m.Body), &o); err != nil {
		reply(nil, invalid("backup order: %v", err))
	} else if s.Node.Image().Version() < o.Metadata {
		s.Node.Barrier(serve)
	} else {
		serve(nil)
	}
}

// orderTimeout is longer than any hold.
const orderTimeout = 3 * time.Second

func (d *driver) call(co *task.Coro, node wire.NodeID, req, resp wire.Message) error {
	send := func(done func(error)) { d.s.Node.Net().Call(node, peer.Service, req, resp, done) }
	_, err := task.AwaitWithin(co, orderTimeout, wire.CodeTimeout, task.NoValue(send))
	return err
}

// broadcast sends an order to brokers, and returns their reports and one of their errors.
func (d *driver) broadcast(nodes []wire.NodeID, o order) ([]report, error) {
	reports, errs := make([]report, len(nodes)), make([]error, len(nodes))
	req := &wire.BackupRequest{Body: encode(o)}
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
