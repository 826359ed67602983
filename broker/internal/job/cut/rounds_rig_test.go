package cut

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

var roundNames = []string{survey: "survey", hold: "hold", noteGroups: "groups", noteDelays: "delays", noteEnds: "ends", finish: "finish", cancel: "cancel"}

// A source is one node with real metadata, logs and coordinators. The orders of its driver wait until a step delivers them.
type source struct {
	*nodetest.Host
	t       *testing.T
	set     *coordinators.Set
	service *Service
	orders  *repl.Partition

	producer txn.Producer
	commit   string // the state of the last one
	waiting  *rpc.Call
	outcome  string // of the cut; empty while it runs
}

// play runs a transcript against the topic "orders". Each step returns the log's end and stable offset,
// and the state of a commit or cut that has begun.
func play(t *testing.T, transcript string) {
	t.Helper()
	h := nodetest.New(t)
	s := &source{Host: h, t: t, orders: h.Create("orders")}
	data := h.NewPlane(admission.Config{})
	s.set = coordinators.New(coordinators.Config{Node: h.Node, Data: data, Work: h.Work, Events: h.Events, Log: h.Log, NewID: h.NewID, Mirrors: noMirrors{}})
	s.service = New(Config{Node: h.Node, Data: data, Coordinators: s.set, Work: h.Work, NewID: h.NewID})
	h.Attach(func(*coord.Image) { s.set.Refresh() }, node.Handlers{
		wire.APIMirrorCut: func(c *rpc.Call) { s.waiting = c },
		peer.APIJoinTxn: handle(func(req *peer.JoinTxnRequest, reply func(wire.Message, error)) {
			s.set.Txns.Join(*req, func(resp peer.JoinTxnResponse, err error) { reply(&resp, err) })
		}),
		peer.APIRelease:      handle(s.set.Delays.Release),
		peer.APIWriteMarkers: handle(s.writeMarkers),
	})
	for _, id := range coordinatorTopics {
		h.Must(h.Submit(coord.CreateInternalTopic{ID: id, Partitions: 1}))
	}
	h.Advance(time.Second)
	nodetest.Play(t, transcript, s.do)
	s.set.Close()
	h.Settle()
}

type noMirrors struct{ coordinators.Mirrors }

func (noMirrors) VoidsDelays(*coord.Image, string) delay.Void { return delay.VoidNone }

func handle[R any, P interface {
	*R
	wire.Message
}](serve func(P, func(wire.Message, error))) func(*rpc.Call) {
	return func(c *rpc.Call) {
		req := P(new(R))
		if err := c.Decode(req); err != nil {
			c.ReplyError(err)
			return
		}
		serve(req, func(resp wire.Message, err error) {
			if err != nil {
				c.ReplyError(err)
			} else {
				c.Reply(resp)
			}
		})
	}
}

func (s *source) writeMarkers(req *peer.WriteMarkersRequest, reply func(wire.Message, error)) {
	s.set.Txns.Participant.WriteMarkers(req.Marker, req.Partitions, func(marked []wire.PartitionID) {
		reply(&peer.WriteMarkersResponse{Done: marked}, nil)
	})
}

func (s *source) do(verb, arg string) string {
	id := s.orders.ID()
	n, _ := strconv.Atoi(arg)
	d, _ := time.ParseDuration(arg)
	switch verb {
	case "write":
		s.Append(s.orders, "k=v")
	case "begin": // a transaction with one record
		s.begin()
	case "commit":
		s.commit = "waits"
		s.set.Txns.End(s.producer, true, func(_ txn.Producer, err error) { s.commit = wire.CodeOf(err).Error() })
	case "offset":
		offsets := []wire.GroupOffset{{ID: id, Offset: wire.Offset(n), Epoch: wire.NoEpoch}}
		s.Must(s.Wait(func(done func(error)) {
			s.set.Groups.Commit(wire.GroupMember{Group: "g", Generation: -1}, offsets, done)
		}))
	case "schedule":
		req := &wire.ScheduleRequest{Session: wire.DelaySession{ID: s.NewID(), Sequence: 1}, Batch: s.Batch(id, "k=later")}
		req.Times = []wire.DelayTime{{Millis: d.Milliseconds(), Relative: true}}
		_, err := nodetest.Serve(s.Host, nil, s.set.Delays.Schedule, req)
		s.Must(err)
	case "trim":
		s.orders.Trim(wire.Offset(n), func(wire.Offset, error) {})
	case "grow":
		s.Must(s.Submit(coord.AddPartitions{ID: id.Topic, Total: 2}))
	case "wait":
		s.pass(d)
	case "cut": // begins one if none runs, and takes it through the named round
		s.runThrough(arg)
	default:
		s.t.Fatalf("unknown verb %q", verb)
	}
	s.pass(10 * time.Millisecond)
	v := s.orders.View()
	state := fmt.Sprintf("log %d..%d, stable %d", v.Start, v.End, v.Stable)
	if s.commit != "" {
		state += "; commit " + s.commit
	}
	if s.outcome != "" {
		state += "; " + s.outcome
	}
	return state
}

func (s *source) pass(d time.Duration) {
	for s.Settle(); d > 0; d -= time.Millisecond {
		s.Step(time.Millisecond)
	}
}

func (s *source) begin() {
	s.Must(s.Wait(func(done func(error)) {
		s.set.Txns.Init(txn.Producer{TxnID: "pay", ID: wire.NoProducer, Protocol: txn.V2}, time.Minute, func(p txn.Producer, err error) {
			s.producer = p
			done(err)
		})
	}))
	b := wire.NewBuilder(wire.BuilderOptions{Topic: s.orders.ID().Topic, Producer: s.producer.ID, ProducerEpoch: s.producer.Epoch, Transactional: true})
	b.Add(s.Now().Wall, nil, []byte("v"), nil)
	built, err := b.Build()
	s.Must(err)
	defer built.Release()
	s.Must(s.Wait(func(done func(error)) {
		writes := []repl.Write{{Batch: built.B, Acks: wire.AcksAll, Done: func(_ storage.Appended, err error) { done(err) }}}
		if !s.set.Txns.Participant.Intercept("pay", txn.V2, s.orders, writes) {
			s.orders.Submit(writes)
		}
	}))
}

func (s *source) runThrough(last string) {
	if s.waiting == nil {
		s.outcome = ""
		req := new(Follower).complete(Request{Groups: []string{"*"}}, SetOf(s.orders.ID().Topic))
		s.service.Serve(new(admission.Caller), NewRequest(Actions, req), s.describe)
		s.Settle()
	}
	for name := ""; name != last && s.waiting != nil; {
		call := s.waiting
		s.waiting = nil
		handle(func(req *wire.MirrorCutRequest, reply func(wire.Message, error)) {
			body, err := parse(req)
			s.Must(err)
			name = roundNames[body.(order).Round]
			s.service.ServePeer(req, reply)
		})(call)
		s.pass(5 * time.Millisecond)
	}
}

func (s *source) describe(m wire.Message, err error) {
	if err != nil {
		s.outcome = "no cut: " + err.Error()
		return
	}
	var resp Response
	encoded := m.(*wire.MirrorCutResponse)
	data, err := Decode(encoded.Body, encoded.Data, &resp)
	s.Must(err)
	if name, left := resp.Unavailable[s.orders.ID().Topic]; left {
		s.outcome = "cut without " + name
		return
	}
	parts, err := readParts(nil, nil, data)
	s.Must(err)
	states, err := States(parts)
	s.Must(err)
	t := states[0]
	s.outcome = fmt.Sprintf("cut %d..%d, stable %d", t.Ends[0].Start, t.Ends[0].End, t.Ends[0].Stable)
	for _, g := range t.Groups {
		s.outcome += fmt.Sprint(", offset ", g.Offsets[0].Offset)
	}
	for _, p := range t.Pending {
		s.outcome += fmt.Sprint(", pending ", Count(slices.Concat(p.Spans, p.Releasing)))
	}
}
