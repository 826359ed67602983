package clustersim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/client/worker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A shareWorker runs the Go client's queue worker as a member, and enters its requests into the
// group's history. It is the worker's Host and Driver; shares_emit.go has its handler.
type shareWorker struct {
	*shareMember
	c       *cluster
	machine *worker.Worker
	emitter *shareEmitter
	cancel  context.CancelFunc
	posted  []func()
	view    worker.View
	conns   [maxNodes + 1]*queueConn
	closes  []queueClose
}

// A queueClose is a request to close a session, which ends all the member's locks on that broker.
type queueClose struct {
	at     time.Duration
	server *process
}

// A queueConn is a worker's connection.
type queueConn struct {
	*conn
	endedAt  time.Duration // as in kafkaConn
	sessions map[uint64]*queueSession
}

// A queueSession is the history of one session of a worker.
type queueSession struct {
	shareSession
	latest map[queuePosition]*delivery
	acks   []*queueAck // that the broker has not responded to
}

type queuePosition struct {
	partition int32
	offset    wire.Offset
}

// A queueAck is an acknowledgement in flight.
type queueAck struct {
	*attempt
	at       queuePosition
	set      int
	delivery *delivery // nil once a later one may have been what the broker applied it to
}

var ackKinds = map[uint8]ackType{
	wire.AckAccept: ackAccept, wire.AckRelease: ackRelease, wire.AckReject: ackReject, wire.AckRenew: ackRenew, wire.AckGiveBack: ackGiveBack,
}

func (m *shareMember) startWorker() {
	c, random := m.w.c, m.w.c.Rand("share workers")
	k := &shareWorker{shareMember: m, c: c}
	m.worker, k.emitter = k, newShareEmitter(k)
	config := worker.Config{Group: m.group.name, Member: m.name, Workers: 4 + random.IntN(12), MaxBatch: 1 + 2*random.IntN(2),
		Timeout: time.Hour, RequestTimeout: 4 * time.Second}
	if random.IntN(3) == 0 { // slow calls lose their locks
		config.Timeout = m.group.lock / 4
	}
	ctx, cancel := context.WithCancel(context.Background())
	k.machine, k.cancel = worker.New(ctx, config, k, k, k.now()), cancel
	k.heartbeat()
	k.tick()
}

func (k *shareWorker) now() time.Time { return time.Unix(0, 0).Add(k.c.Now.Mono) }

// after is cluster.After for as long as the member's process runs.
func (k *shareWorker) after(d time.Duration, f func()) {
	k.c.After(d, func() {
		if !k.ended {
			f()
		}
	})
}

func (k *shareWorker) Post(f func()) {
	k.posted = append(k.posted, f)
	if len(k.posted) == 1 {
		k.after(k.c.Between("share workers", 0, time.Millisecond), k.step)
	}
}

func (k *shareWorker) step() {
	if k.closing {
		k.cancel()
		if k.emitter.pendingRecords > 0 {
			k.c.Count("worker stopped with pending writes")
		}
	}
	posted := k.posted
	k.posted = nil
	stopped := k.machine.Step(k.now(), func() {
		for _, f := range posted {
			f()
		}
	})
	if !stopped {
		return
	}
	if err := k.machine.Close(); !k.closing || !errors.Is(err, context.Canceled) && !errors.Is(err, wire.CodeTimeout) {
		k.c.Violate("%s has stopped: %v", k.name, err)
	}
	k.emitter.writer.Close()
	k.beat(wire.LeaveEpoch, func(*wire.QueueHeartbeatResponse, error) {})
	k.crash()
}

func (k *shareWorker) tick() {
	k.Post(k.machine.Tick)
	k.after(50*time.Millisecond, k.tick)
}

func (k *shareWorker) beat(epoch int32, done func(*wire.QueueHeartbeatResponse, error)) {
	req := &wire.QueueHeartbeatRequest{Group: k.group.name, Member: k.name, Epoch: epoch, Topics: []string{shareTopic}}
	resp := new(wire.QueueHeartbeatResponse)
	k.client.callLeader(k.c.shardOf(coord.GroupsTopic, k.group.name), req, resp, func(err error) { done(resp, err) })
}

func (k *shareWorker) heartbeat() {
	k.beat(k.epoch, func(resp *wire.QueueHeartbeatResponse, err error) {
		switch {
		case err == nil:
			k.epoch, k.view.Rules = resp.Epoch, resp.Rules
			if resp.HasAssignment {
				k.view.Assigned = resp.Assignment
			}
		case !wire.CodeOf(err).Retriable():
			k.c.Note(k.name + " joins again: " + err.Error())
			k.epoch = wire.JoinEpoch
		}
		k.Suspect()
		k.after(k.c.Between("share workers", 50*time.Millisecond, 400*time.Millisecond), k.heartbeat)
	})
}

func (k *shareWorker) Suspect() {
	k.Post(func() {
		leaders := make([]wire.NodeID, k.w.partitions())
		for n := range leaders {
			leaders[n] = k.client.leader(k.w.partition(int32(n)))
		}
		k.view.Topics = map[wire.TopicID]worker.Topic{k.w.topic: {Name: shareTopic, Leaders: leaders}}
		k.machine.Route(k.view)
	})
}

func (k *shareWorker) Trouble(error) {}

func (k *shareWorker) Full() bool { return k.emitter.writer.Full() }

func (k *shareWorker) Start(call *worker.Call) { k.emitter.handle(call) }

// Failed draws no number and notes nothing, since the worker calls it in the order of a map.
func (k *shareWorker) Failed(r *worker.Record, _ wire.QueueRules, err error) (uint8, string) {
	k.emitter.checkFailure(queuePosition{r.ID.Partition, r.Offset}, err)
	if errors.Is(err, errHandlerRejects) {
		return wire.AckReject, ""
	}
	return wire.AckRelease, ""
}

// connect returns nil if the broker refuses the connection.
func (k *shareWorker) connect(to wire.NodeID) *queueConn {
	if q := k.conns[to]; q != nil && !q.closed {
		return q
	}
	q := &queueConn{conn: k.c.net.newConn(nil, dial{clientHost, to, clientPort}), endedAt: never, sessions: map[uint64]*queueSession{}}
	if !q.accept() {
		return nil
	}
	var disconnect func()
	q.serve, disconnect = q.server.b.Connect()
	q.calls = append(q.calls, &exchange{done: func(*mem.Buf, error) { // when either side closes it
		q.up.send(0, func() {
			if q.broken = true; !q.server.dead {
				q.endedAt = k.c.Now.Mono
				disconnect()
				q.server.wake()
			}
		})
	}})
	k.conns[to] = q
	return q
}

func (k *shareWorker) disconnect() {
	for _, q := range k.conns {
		if q != nil {
			q.Close()
		}
	}
}

func (k *shareWorker) Send(to wire.NodeID, on worker.Conn, req, resp wire.Message, timeout time.Duration, done func(worker.Conn, error)) {
	q, _ := on.(*queueConn)
	if q == nil {
		q = k.connect(to)
	}
	if q == nil || q.closed {
		k.Post(func() { done(nil, errRefused) })
		return
	}
	responded := false
	q.GoBuf(req, resp, func(_ *mem.Buf, err error) {
		responded = true
		k.Post(func() { done(q, err) })
	})
	x := q.calls[len(q.calls)-1]
	switch req := req.(type) {
	case *wire.QueueFetchRequest:
		x.written = k.watchFetch(k.session(q, req.Session))
	case *wire.QueueAckRequest:
		x.written = k.watchAcks(k.session(q, req.Session), req)
	}
	k.after(timeout, func() {
		if !responded {
			q.Close()
		}
	})
}

func (k *shareWorker) session(q *queueConn, number uint64) *queueSession {
	if q.sessions[number] == nil {
		q.sessions[number] = &queueSession{shareSession: shareSession{member: k.shareMember, native: q}, latest: map[queuePosition]*delivery{}}
	}
	return q.sessions[number]
}

// watchFetch returns the function that enters a fetch's response into the history.
func (k *shareWorker) watchFetch(s *queueSession) func(frame []byte) {
	c, askedAt := k.c, k.c.Now.Mono
	return func(frame []byte) {
		var resp wire.QueueFetchResponse
		if rpc.DecodeResponse(frame, &resp, resp.API().MaxVersion()) != nil {
			return
		}
		for _, p := range resp.Partitions {
			for _, r := range p.Records {
				c.Note(k.name+" acquires", int64(p.ID.Partition), int64(r.Offset), int64(r.Deliveries))
				d := &delivery{
					value: string(r.Value.Bytes), partition: p.ID.Partition, offset: r.Offset, count: int16(r.Deliveries), session: &s.shareSession,
					askedAt: askedAt, sentAt: c.Now.Mono, prompt: s.server().resumedAt <= askedAt,
					leaderEpoch: s.server().lastLedEpoch(p.ID), reclaimed: r.Inherited,
				}
				k.w.noteDelivery(k.group, d)
				s.add(d)
			}
		}
	}
}

// add makes d the latest delivery of its offset. Acknowledgements travel beside the fetches and
// name no delivery, so one that is in flight may count for either.
func (s *queueSession) add(d *delivery) {
	at := queuePosition{d.partition, d.offset}
	s.latest[at] = d
	for _, a := range s.acks {
		sameRecord := a.delivery != nil && a.delivery.value == d.value
		switch {
		case a.at != at:
		case sameRecord && a.kind == ackGiveBack && a.delivery.tried(ackGiveBack) == a.attempt && a.delivery.count == d.count && !d.reclaimed:
			// Nothing else can have left its count to d, so it is spent.
		case sameRecord && (a.kind == ackAccept || a.kind == ackReject): // had it counted for the earlier one, d would not exist
			a.attempt, a.delivery = new(*a.attempt), d
			d.attempts = append(d.attempts, a.attempt)
		default: // it confirms neither
			d.attempts, a.delivery = append(d.attempts, a.attempt), nil
		}
	}
}

// watchAcks enters acknowledgements into the history, and returns the function that confirms them.
func (k *shareWorker) watchAcks(s *queueSession, req *wire.QueueAckRequest) func(frame []byte) {
	c := k.c
	if req.Close {
		k.closes = append(k.closes, queueClose{c.Now.Mono, s.server()})
	}
	for i, set := range req.Sets {
		for _, ack := range set.Acks {
			at, kind := queuePosition{set.ID.Partition, ack.Offset}, ackKinds[ack.Type]
			c.Note(k.name+" sends "+kind.String(), int64(at.partition), int64(at.offset))
			a := &queueAck{&attempt{kind: kind, sentAt: c.Now.Mono, confirmedAt: never}, at, i, s.latest[at]}
			a.delivery.attempts, s.acks = append(a.delivery.attempts, a.attempt), append(s.acks, a)
			if kind == ackAccept {
				k.emitter.checkAcceptance(at)
			}
		}
	}
	acks := slices.Clone(s.acks)
	return func(frame []byte) {
		var resp wire.QueueAckResponse
		s.acks = nil // a session has one such request at a time
		if rpc.DecodeResponse(frame, &resp, resp.API().MaxVersion()) != nil {
			return
		}
		for _, a := range acks {
			if a.delivery == nil || resp.Results[a.set].Code != wire.CodeOK {
				continue
			}
			c.Note(k.name+" has confirmed "+a.kind.String(), int64(a.at.partition), int64(a.at.offset))
			if a.confirmedAt = c.Now.Mono; a.kind == ackReject {
				k.w.noteRejection(k.group, a.delivery, s.server().node)
			}
		}
	}
}
