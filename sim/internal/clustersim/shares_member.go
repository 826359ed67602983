package clustersim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Kafka's API keys.
const (
	kafkaAlterConfigs     = 44
	kafkaShareHeartbeat   = 76
	kafkaShareFetch       = 78
	kafkaShareAcknowledge = 79
)

// An ackType is one of Kafka's types of acknowledgement.
type ackType int8

const (
	ackGap ackType = iota
	ackAccept
	ackRelease
	ackReject
	ackRenew
	ackGiveBack // not in Kafka
	ackNone     // the member forgets the record
)

func (t ackType) String() string {
	return [...]string{"gap", "accept", "release", "reject", "renew", "give back", "abandon"}[t]
}

// prefetchAt is how few records of a leader a slow member has left when it fetches more.
const prefetchAt = 3

// A shareMember is one process of a share group. It has a session with each leader.
type shareMember struct {
	w        *shares
	group    *shareGroup
	name     string
	client   *client // for its routes
	epoch    int32
	topic    [16]byte
	assigned []int32
	beats    *kafkaConn
	sessions [maxNodes + 1]*shareSession
	slow     bool // it fetches ahead from each leader, works on one record at a time, and renews no lock in its buffer
	closing  bool
	closedAt time.Duration // when it first asked to close a session, which ends all its locks there; or never
	ended    bool

	worker *shareWorker // if not nil, it speaks the native protocol, and has no beats and sessions
}

// A shareSession lasts no longer than its connection, and the member's work ends with it.
type shareSession struct {
	member     *shareMember
	conn       *kafkaConn
	native     *queueConn // in place of conn and the fields below, for a worker
	epoch      int32
	partitions []int32 // that the broker fetches
	work       []*shareTask
	busy       bool
}

func (s *shareSession) server() *process {
	if s.native != nil {
		return s.native.server
	}
	return s.conn.server.owner
}

// endedAt returns when a running broker could first see the end of the connection, or never.
func (s *shareSession) endedAt() time.Duration {
	if s.native != nil {
		return s.native.endedAt
	}
	return s.conn.endedAt
}

// closedAt returns when d's member first asked to close a session on a broker that may have had d's lock, or
// never. next is the following delivery, or nil. If one leader made both, no other broker had the lock in between.
func (d *delivery) closedAt(next *delivery) time.Duration {
	m, server := d.session.member, d.session.server()
	if m.worker == nil {
		return m.closedAt
	}
	oneLeader := next != nil && next.session.server() == server && next.leaderEpoch == d.leaderEpoch && d.prompt
	for _, request := range m.worker.closes { // it also closes the sessions that it no longer needs, and goes on
		if request.at >= d.askedAt && (request.server == server || !oneLeader) {
			return request.at
		}
	}
	return never
}

// A shareTask is an acquired offset, and what the member is going to do with it.
type shareTask struct {
	partition int32
	offset    wire.Offset
	delivery  *delivery // nil for a gap
	outcome   ackType
	doneAt    time.Duration
	renewAt   time.Duration
	stuck     bool // until the workload says otherwise
}

func (w *shares) startMember(g *shareGroup) *shareMember {
	m := &shareMember{w: w, group: g, name: fmt.Sprintf("%s-%.8s", g.name, w.c.newID()), client: w.c.newClient(), closedAt: never}
	if w.output != nil && !w.c.OneIn("share workers", 3) {
		m.startWorker()
		return m
	}
	m.slow = w.c.OneIn("slow share members", 3)
	m.heartbeat()
	m.poll()
	return m
}

// stop ends the member in one of three ways: it closes, it crashes, or its machine vanishes.
func (m *shareMember) stop() {
	switch m.w.c.Rand("shares").IntN(3) {
	case 0:
		m.closing = true
	case 1:
		m.crash()
	default:
		m.vanish()
	}
}

func (m *shareMember) vanish() {
	m.w.c.Note(m.name + " vanishes")
	m.ended = true
	for _, s := range m.sessions {
		if s != nil {
			s.conn.vanished = true
		}
	}
}

func (m *shareMember) crash() {
	m.w.c.Note(m.name + " ends")
	m.ended = true
	for _, s := range m.sessions {
		if s != nil {
			s.conn.close()
		}
	}
	if m.beats != nil {
		m.beats.close()
	}
	if m.worker != nil {
		m.worker.disconnect()
	}
}

func (m *shareMember) heartbeat() {
	c := m.w.c
	if m.ended {
		return
	}
	if m.beats == nil || m.beats.closed {
		m.beats = c.dialKafka(m.client.leader(c.shardOf(coord.GroupsTopic, m.group.name)))
	}
	if m.beats == nil {
		c.backOff(m.heartbeat)
		return
	}
	leaving := m.closing && m.sessions == [maxNodes + 1]*shareSession{}
	if leaving {
		m.epoch = -1
	}
	req := kafkaWriter{}.text(m.group.name).text(m.name).int32(m.epoch).null().count(1).text(shareTopic).end()
	var resp shareHeartbeat
	m.beats.send(kafkaShareHeartbeat, 1, req, &kafkaCall{resp.decode, func(arrived bool) {
		if leaving && !m.ended {
			m.crash()
		}
		if arrived && !m.ended {
			m.hear(resp)
		}
		c.After(c.Between("shares", 50*time.Millisecond, 400*time.Millisecond), m.heartbeat)
	}})
}

func (m *shareMember) hear(resp shareHeartbeat) {
	switch resp.err.code {
	case 0:
		if m.epoch = resp.epoch; resp.assigned != nil {
			m.topic, m.assigned = resp.topic, resp.assigned
		}
	case kafkaUnknownMember, kafkaFencedMember:
		m.epoch, m.assigned = 0, nil
	default:
		m.w.expectTransient("a heartbeat", resp.err)
		m.beats.close()
	}
}

func (m *shareMember) poll() {
	if m.ended {
		return
	}
	for _, n := range m.w.c.nodes {
		m.serve(n.id)
	}
	m.w.c.After(m.w.c.Between("shares", 10*time.Millisecond, 60*time.Millisecond), m.poll)
}

// serve sends the next request to a broker, if one is due.
func (m *shareMember) serve(to wire.NodeID) {
	c, s := m.w.c, m.sessions[to]
	if s != nil && s.conn.closed {
		s, m.sessions[to] = nil, nil
	}
	var led []int32
	for _, p := range m.assigned {
		if m.client.leader(m.w.partition(p)) == to && !m.closing {
			led = append(led, p)
		}
	}
	if s == nil && len(led) > 0 {
		if k := c.dialKafka(to); k != nil {
			s = &shareSession{member: m, conn: k}
			m.sessions[to] = s
		}
	}
	if s != nil && !s.busy {
		s.request(led)
	}
}

// dueAcks removes the finished tasks, and returns their acknowledgements and the renewals.
func (s *shareSession) dueAcks() (acks []shareAck) {
	w, now := s.member.w, s.member.w.c.Now.Mono
	s.work = slices.DeleteFunc(s.work, func(t *shareTask) bool {
		done := now >= t.doneAt && !(t.stuck && w.stuck)
		a := &attempt{kind: t.outcome, sentAt: now, confirmedAt: never}
		switch {
		case done && t.outcome != ackNone:
		case !done && now >= t.renewAt:
			a.kind, t.renewAt = ackRenew, now+s.member.group.lock/3
		default:
			return done
		}
		if acks = append(acks, shareAck{t, a}); t.delivery != nil {
			t.delivery.attempts = append(t.delivery.attempts, a)
		}
		return done
	})
	slices.SortFunc(acks, func(a, b shareAck) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
	})
	return acks
}

func (s *shareSession) request(led []int32) {
	m, c := s.member, s.member.w.c
	req := shareRequest{group: m.group.name, member: m.name, epoch: s.epoch, topic: m.topic, acks: s.dueAcks()}
	if m.slow && len(s.work) > prefetchAt {
		led = nil
	}
	switch {
	case m.closing:
		req.epoch, m.closedAt = -1, min(m.closedAt, c.Now.Mono)
		req.fetch = c.OneIn("shares", 2)
	case len(led) == 0 && len(req.acks) == 0:
		return
	case len(req.acks) > 0 && (len(led) == 0 || c.OneIn("shares", 3)):
	case req.renews():
		req.fetch = true
	default:
		random := c.Rand("shares")
		req.fetch, req.partitions, req.exact = true, led, c.OneIn("shares", 2)
		req.maxWait, req.maxRecords = random.Int32N(150), 1+random.Int32N(12)
		if m.slow {
			req.maxWait, req.maxRecords = 500, 500
		}
		req.forgotten = slices.DeleteFunc(s.partitions, func(p int32) bool { return slices.Contains(req.named(), p) })
	}
	if req.fetch && req.maxRecords > 0 {
		s.partitions = req.named()
	}
	for _, a := range req.acks {
		c.Note(m.name+" sends "+a.kind.String(), int64(a.partition), int64(a.offset))
	}
	askedAt := c.Now.Mono
	var resp shareResponse
	var tasks []*shareTask
	key, body := req.encode()
	s.busy = true
	s.conn.send(key, 2, body, &kafkaCall{func(r *kafkaReader) {
		resp.decode(r, req.fetch)
		tasks = s.observe(req, resp, askedAt)
	}, func(arrived bool) {
		if arrived && !m.ended {
			s.receive(req, resp, tasks)
		}
	}})
}

// observe enters a response into the history when the broker writes it.
func (s *shareSession) observe(req shareRequest, resp shareResponse, askedAt time.Duration) (tasks []*shareTask) {
	m, w, c := s.member, s.member.w, s.member.w.c
	server := s.conn.server.owner
	w.expectTransient("a share request", resp.err)
	for _, p := range resp.partitions {
		const unknownPartition = 3 // clients refresh their metadata; the broker may not have learned of an addition
		if p.fetchErr.code != unknownPartition || p.number < sharePartitions {
			w.expectTransient("a share fetch", p.fetchErr)
		}
		w.expectTransient("an acknowledgement", p.ackErr)
		for _, a := range req.acks {
			if a.partition == p.number && resp.err.code == 0 && p.ackErr.code == 0 {
				c.Note(m.name+" has confirmed "+a.kind.String(), int64(a.partition), int64(a.offset))
				if a.confirmedAt = c.Now.Mono; a.kind == ackReject {
					w.noteRejection(m.group, a.delivery, server.node)
				}
			}
		}
		values, err := kafkaValues(p.records)
		c.expect(err)
		for _, run := range p.acquired {
			c.Note(m.name+" acquires", int64(p.number), int64(run.first), int64(run.last), int64(run.count))
			for offset := run.first; offset <= run.last; offset++ {
				t := &shareTask{partition: p.number, offset: offset}
				if value, ok := values[offset]; ok {
					t.delivery = &delivery{
						value: value, partition: p.number, offset: offset, count: run.count, session: s,
						askedAt: askedAt, sentAt: c.Now.Mono, prompt: server.resumedAt <= askedAt,
						leaderEpoch: server.lastLedEpoch(w.partition(p.number)),
					}
					w.noteDelivery(m.group, t.delivery)
				}
				tasks = append(tasks, t)
			}
		}
	}
	return tasks
}

func (s *shareSession) receive(req shareRequest, resp shareResponse, tasks []*shareTask) {
	m, c := s.member, s.member.w.c
	if resp.err.code != 0 || req.epoch < 0 {
		s.conn.close()
		return
	}
	s.epoch, s.busy = s.epoch+1, false
	s.work = slices.DeleteFunc(s.work, func(old *shareTask) bool {
		lost := slices.ContainsFunc(req.acks, func(a shareAck) bool { return a.shareTask == old && a.confirmedAt == never })
		return lost || slices.ContainsFunc(tasks, func(t *shareTask) bool { return t.partition == old.partition && t.offset == old.offset })
	})
	for _, t := range tasks {
		if t.delivery != nil {
			m.plan(t)
		}
		if m.slow && !t.stuck {
			t.doneAt, t.renewAt = m.busyUntil()+c.Between("shares", 5*time.Millisecond, 60*time.Millisecond), never
		}
		s.work = append(s.work, t)
	}
	if len(tasks) > 0 || len(req.acks) > 0 {
		c.After(c.Between("shares", 0, 3*time.Millisecond), func() {
			if !m.ended {
				m.serve(s.conn.server.owner.id)
			}
		})
	}
}

// busyUntil returns when the member will have finished the records that it has.
func (m *shareMember) busyUntil() time.Duration {
	until := m.w.c.Now.Mono
	for _, s := range m.sessions {
		if s != nil {
			for _, t := range s.work {
				until = max(until, t.doneAt)
			}
		}
	}
	return until
}

// plan decides how long the member works on a record, and with what outcome.
func (m *shareMember) plan(t *shareTask) {
	c, lock := m.w.c, m.group.lock
	if m.w.living { // it works and renews as if its locks were short
		lock = 2 * time.Second
	}
	r := m.w.sent[t.delivery.value]
	t.outcome, t.doneAt, t.renewAt = ackAccept, c.Now.Mono, c.Now.Mono+lock/3
	t.stuck = r.key == hotKey && m.group.byKey
	if m.group.strict && !m.w.cured && (!m.w.calm || c.healed) && (r.poison || r.rejected) {
		t.outcome, t.doneAt = ackRelease, t.doneAt+c.Between("shares", 0, 300*time.Millisecond)
		if r.rejected {
			t.outcome = ackReject
		}
		return
	}
	if r.flood || r.key == hotKey && !c.OneIn("shares", 10) || c.healed || m.w.calm {
		return
	}
	if c.OneIn("shares", 2) {
		t.doneAt += c.Between("shares", 0, 200*time.Millisecond)
	}
	switch n := c.Rand("shares").IntN(100); {
	case n < 3 && !m.w.living:
		t.outcome = ackNone
	case n < 12 || r.poison:
		t.outcome = ackRelease
	case n < 20:
		t.outcome = ackReject
	case n < 25:
		t.doneAt += c.Between("shares", 0, 2*lock)
	case n < 28: // it may be too late
		t.doneAt, t.renewAt = t.doneAt+c.Between("shares", lock*3/4, lock*5/4), never
	}
}

// lastLedEpoch returns the latest epoch in which the process can have led a partition. A
// response may leave after its metadata has named a successor.
func (p *process) lastLedEpoch(id wire.PartitionID) wire.Epoch {
	state := p.b.Image().Partition(id)
	if state.Leader != p.id {
		return state.LeaderEpoch - 1
	}
	return state.LeaderEpoch
}
