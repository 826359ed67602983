package security

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// Each process that requires logins stores a declaration in auth.RequiredTable: its incarnation,
// under its node id. A restart voids it, so a broker without logins has nothing to write. Once
// all brokers have a declaration that is newer than the state, the state becomes auth.LoginsOn.
// Processes that were running when a superuser turned logins off thus leave them off.

const recordRetry = time.Second

func declarationKey(node wire.NodeID) string { return fmt.Sprint("node/", node) }

// undeclared returns the brokers whose process has no declaration newer than an item version.
func undeclared(image *coord.Image, after int64) (nodes []wire.NodeID) {
	for _, b := range image.Brokers() {
		item, _ := image.Get(auth.RequiredTable, declarationKey(b.Node))
		if !b.Lost() && (item.Version <= after || !bytes.Equal(item.Value, b.Incarnation[:])) {
			nodes = append(nodes, b.Node)
		}
	}
	return nodes
}

// nextLoginWrite returns what a process that requires logins has yet to store, if anything.
func nextLoginWrite(image *coord.Image, self wire.NodeID, incarnation wire.UUID) (op coord.Op, ok bool) {
	if b := image.Broker(self); image.Level() < feature.RequiredLogins || b == nil || b.Incarnation != incarnation {
		return op, false
	}
	if own, _ := image.Get(auth.RequiredTable, declarationKey(self)); !bytes.Equal(own.Value, incarnation[:]) {
		return coord.Op{Table: auth.RequiredTable, Key: declarationKey(self), Value: incarnation[:], Expect: cmp.Or(own.Version, coord.Absent)}, true
	}
	state, _ := image.Get(auth.RequiredTable, auth.RequiredKey)
	if auth.Required(image) || len(undeclared(image, state.Version)) > 0 {
		return op, false
	}
	return coord.Op{Table: auth.RequiredTable, Key: auth.RequiredKey, Value: []byte(auth.LoginsOn), Expect: cmp.Or(state.Version, coord.Absent)}, true
}

// A LoginRecorder makes the cluster remember that it requires logins. Each broker that requires them has one.
type LoginRecorder struct {
	node   *node.Node
	task   *work.Task
	busy   atomic.Bool // a write is in flight
	marker loginMarker
}

// NewLoginRecorder returns a recorder that is idle until Start or Changed.
func NewLoginRecorder(n *node.Node, w *work.Set) *LoginRecorder {
	r := &LoginRecorder{node: n}
	r.task = w.NewQueue("the requirement of logins", 1, 1).NewTask(r.record)
	r.marker.node = n
	r.marker.task = w.NewDetachedQueue("the marker of required logins", 1, 1).NewTask(r.marker.update)
	return r
}

// Start does the pending writes and waits for them, so that a cluster remembers by the time
// its last broker is ready. It belongs to the broker's start.
func (r *LoginRecorder) Start() error {
	for range 2 { // the declaration, and then the state
		err := r.node.Retry("the controller", func(done func(error)) {
			op, ok := r.next()
			if !ok {
				done(nil)
				return
			}
			r.node.Coord().Submit(coord.Put{Ops: []coord.Op{op}}, func(_ coord.Result, err error) {
				switch {
				case errors.Is(err, wire.CodeDiskFull): // the broker must start so that space can be freed
					done(nil)
				case err == nil, errors.Is(err, wire.CodeConflict):
					r.node.Barrier(done)
				default:
					done(err)
				}
			})
		})
		if err != nil {
			return fmt.Errorf("record that this broker requires logins: %w", err)
		}
	}
	r.marker.update()
	return nil
}

func (r *LoginRecorder) next() (coord.Op, bool) {
	return nextLoginWrite(r.node.Image(), r.node.ID(), r.node.Incarnation())
}

// Changed follows a change of the metadata. It does not block.
func (r *LoginRecorder) Changed(image *coord.Image) {
	if _, pending := r.next(); pending {
		r.task.Wake()
	}
	r.marker.changed(image)
}

func (r *LoginRecorder) record() {
	op, ok := r.next()
	if !ok || r.busy.Swap(true) {
		return
	}
	r.node.Submit(coord.Put{Ops: []coord.Op{op}}, func(_ coord.Result, err error) {
		r.busy.Store(false)
		if err != nil {
			r.task.WakeAt(r.node.Now().Mono + recordRetry)
		} else {
			r.task.Wake()
		}
	})
}

// Close brings the marker up to date, since a restart without auth may follow `cluster logins off` at once.
func (r *LoginRecorder) Close() { r.marker.update() }

// ProbeLogins warns while some brokers require logins and the cluster does not. Every broker
// would find the same, so only the controller calls it.
func ProbeLogins(r *health.Report, image *coord.Image) {
	open := undeclared(image, 0)
	declared := false
	for _, b := range image.Brokers() {
		item, _ := image.Get(auth.RequiredTable, declarationKey(b.Node))
		declared = declared || bytes.Equal(item.Value, b.Incarnation[:])
	}
	switch {
	case auth.Required(image) || !declared:
	case len(open) > 0:
		r.Warning("logins_optional", fmt.Sprintf("only some brokers require logins; nodes %v do not, or have not run since the upgrade", open), "teralog cluster logins")
	default:
		r.Warning("logins_optional", "every broker requires logins, but the cluster would accept one that does not", "teralog cluster logins on")
	}
}

// DescribeLogins says whether the cluster requires logins.
func (s *Service) DescribeLogins(_ *admission.Caller, _ *wire.LoginsRequest, reply func(wire.Message, error)) {
	s.answer(reply, func(image *coord.Image) (wire.Message, error) { return describeLogins(image), nil })
}

func describeLogins(image *coord.Image) *wire.LoginsResponse {
	return &wire.LoginsResponse{Required: auth.Required(image), Open: undeclared(image, 0)}
}

// AlterLogins makes the cluster require logins, or lets its brokers restart without them.
func (s *Service) AlterLogins(who *admission.Caller, req *wire.LoginsRequest, reply func(wire.Message, error)) {
	fail := func(err error) { reply(nil, err) }
	s.withCurrent(fail, func(image *coord.Image) {
		if image.Applied(req.Request) {
			reply(describeLogins(image), nil)
			return
		}
		state, check := auth.LoginsOff, s.checkLoginsOff
		if req.Action == wire.LoginsOn {
			state, check = auth.LoginsOn, checkLoginsOn
		}
		if err := check(image); err != nil {
			fail(err)
			return
		}
		put := coord.Put{Request: req.Request, Ops: []coord.Op{{Table: auth.RequiredTable, Key: auth.RequiredKey, Value: []byte(state)}}}
		record := wire.AuditRecord{Action: "cluster.logins", ResourceType: wire.ResourceCluster.String(), Detail: state}
		s.Publish(s.Trail.Wrap(who, put, record), func(err error) { reply(describeLogins(s.Image()), err) })
	})
}

func checkLoginsOn(image *coord.Image) error {
	if open := undeclared(image, 0); len(open) > 0 {
		return invalid("nodes %v do not require logins; set auth on them and restart them, which also turns logins on for the cluster", open)
	}
	return nil
}

func (s *Service) checkLoginsOff(image *coord.Image) error {
	if !s.Enforced {
		return invalid("this broker has no logins, so the cluster does not require them")
	}
	for _, b := range image.Brokers() {
		if b.Fenced && !b.Lost() { // its marker would stay
			return invalid("node %d is down and would not learn that logins are off; start it or decommission it first", b.Node)
		}
	}
	return nil
}
