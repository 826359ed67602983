package share

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/internal/handlertopic"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	moveBytes      = 512 << 10 // of the letters in one transaction, unless there is only one
	maxMoveStreams = 16
	maxMoveParked  = 1 << 16 // keys, beyond which their states might not fit one request
	// movePause lets letters collect, since a partition's responses wait while a transaction stores its state.
	movePause       = 50 * time.Millisecond
	maxPreparePause = time.Minute
)

// A mover writes a group's dead letters, one transaction at a time.
type mover struct {
	consumer  *admission.Caller // whom the letters count for; nil until a member comes
	producer  wire.TxnProducer  // with ID 0 before InitTxn, and after any failure
	prepared  map[wire.TopicID]bool
	move      *move
	notBefore time.Duration
	first     int // the partition at which the next move begins
	halvings  int // of moveBytes, after letters did not fit one batch
	trouble   trouble
}

// noteConsumer keeps the first user, but prefers any other to a superuser.
func (mo *mover) noteConsumer(who *admission.Caller) {
	if who != nil && who.Principal != "" && (mo.consumer == nil || mo.consumer.Superuser && !who.Superuser) {
		mo.consumer, mo.prepared, mo.notBefore = who, nil, 0
	}
}

// A move is one transaction. All of its letters have the same source topic.
type move struct {
	source   wire.TopicID
	topic    string
	parts    []movePart
	step     int // in moveSteps
	busy     bool
	retryAt  time.Duration
	deadline time.Duration

	instance wire.UUID
	target   letterLog
	base     wire.Offset // there, of the first part that has not been staged
	batch    wire.Batch
	states   []brokerapi.ShareState // parallel to parts, once those have left their queues
}

type movePart struct {
	stream  *stream
	letters []queue.Letter
}

// moveSteps can each be repeated. They call done in a later turn, or with nil at once.
var moveSteps = []func(m *machine, mv *move, done func(error)){
	(*machine).prepareTopics, (*machine).initProducer, (*machine).buildLetters,
	(*machine).appendLetters, (*machine).stageStates, (*machine).commitLetters,
}

func (m *machine) moveLetters() {
	if m.mover.move == nil {
		m.beginMove()
	}
	for mv := m.mover.move; mv != nil && mv == m.mover.move && !mv.busy && m.due(mv.retryAt); {
		mv.busy = true
		moveSteps[mv.step](m, mv, func(err error) { m.finishStep(mv, err) })
	}
}

func (m *machine) beginMove() {
	var mv move
	var parked int
	size, limit, found := 0, max(moveBytes>>m.mover.halvings, 1), false
	for n := 0; n < len(m.partitions) && len(mv.parts) < maxMoveStreams && size < limit && parked < maxMoveParked; n++ {
		p := m.partitions[(m.mover.first+n)%len(m.partitions)]
		for _, s := range p.streams {
			if s == nil || s.q == nil || s.q.Dead() == 0 {
				continue
			}
			if found = true; !m.due(m.mover.notBefore) {
				return
			}
			if mv.source != 0 && mv.source != p.id.Topic {
				continue
			}
			letters := s.q.Letters(limit - size)
			if len(letters) == 0 || size > 0 && size+letters[0].Size() > limit {
				continue
			}
			for _, l := range letters {
				size += l.Size()
			}
			parked += s.q.Parked()
			mv.source, mv.parts = p.id.Topic, append(mv.parts, movePart{s, letters})
		}
	}
	if !found {
		m.mover.trouble = trouble{}
	}
	if len(mv.parts) > 0 {
		mv.topic, mv.instance, mv.deadline = m.image.TopicByID(mv.source).Name, m.NewID(), m.now.Mono+m.TxnTimeout
		m.mover.move, m.mover.first = &mv, (m.mover.first+1)%len(m.partitions)
	}
}

func (m *machine) finishStep(mv *move, err error) {
	mv.busy = false
	switch {
	case err == nil && mv.step+1 < len(moveSteps):
		mv.step++
	case err == nil:
		m.finishMove(mv)
	case wire.CodeOf(err).Retriable() && m.now.Mono < mv.deadline && !mv.wastedCreation(err):
		m.mover.trouble.note(err, m.now.Mono)
		mv.retryAt = m.now.Mono + m.mover.trouble.pause(m.now.Mono)
	default:
		m.failMove(mv, err)
	}
}

func (m *machine) finishMove(mv *move) {
	for i, part := range mv.parts {
		part.stream.moving = false
		m.noteSaved(part.stream, mv.states[i])
		m.stats.letters.Add(int64(len(part.letters)))
		m.counter.counts().letters.Add(int64(len(part.letters)))
	}
	m.mover.move, m.mover.trouble, m.mover.notBefore = nil, trouble{}, m.now.Mono+movePause
	if len(mv.batch) >= moveBytes/8 || m.mover.halvings > 0 { // more are likely to wait
		m.mover.notBefore = 0
	}
	m.mover.halvings = max(m.mover.halvings-1, 0)
}

// failMove leaves the letters to the next move. Once their records have left the queues,
// only the store knows whether they have moved.
func (m *machine) failMove(mv *move, err error) {
	if wire.CodeOf(err) == wire.CodeTooLarge && moveBytes>>m.mover.halvings > 1 {
		m.mover.halvings++
	}
	if mv.batch != nil {
		m.Abort(m.mover.producer.ID)
	}
	for i := range mv.states {
		m.reload(mv.parts[i].stream)
	}
	m.mover.trouble.note(err, m.now.Mono)
	m.mover.move, m.mover.producer, m.mover.prepared = nil, wire.TxnProducer{}, nil
	m.mover.notBefore = m.now.Mono + m.mover.trouble.pause(m.now.Mono)
	if mv.wastedCreation(err) {
		m.mover.notBefore += min(m.now.Mono-m.mover.trouble.since, maxPreparePause)
	}
}

// wastedCreation reports whether the step may have used up some of the broker's create-rate, and is
// likely to fail again. A broker with no space for a partition responds with a retriable code.
func (mv *move) wastedCreation(err error) bool {
	if e, ok := errors.AsType[*wire.Error](err); mv.step > 0 || ok && e.Limit == wire.LimitPartitionsCreated {
		return false
	}
	code := wire.CodeOf(err)
	return !code.Retriable() || code == wire.CodeQuota || code == wire.CodeOffline
}

func (m *machine) prepareTopics(mv *move, done func(error)) {
	retries := m.image.Topic(wire.RetryTopic(m.group, mv.topic))
	uncovered := func(p movePart) bool { return int(p.stream.id.Partition) >= len(retries.States) }
	if m.mover.prepared[mv.source] && retries != nil && !slices.ContainsFunc(mv.parts, uncovered) && m.image.Topic(wire.DeadLetterTopic(m.group)) != nil {
		done(nil)
		return
	}
	consumer := m.mover.consumer
	m.Prepare(consumer, m.group, mv.topic, func(err error) {
		m.post(func() {
			if m.mover.prepared == nil {
				m.mover.prepared = map[wire.TopicID]bool{}
			}
			m.mover.prepared[mv.source] = err == nil && consumer == m.mover.consumer
			done(err)
		})
	})
}

func (m *machine) initProducer(mv *move, done func(error)) {
	if m.mover.producer.ID != 0 {
		done(nil)
		return
	}
	// Two groups whose names begin alike must not fence each other.
	id := fmt.Sprintf("%sbroker-%d-%x", handlertopic.TxnPrefix(m.group), m.Node.ID(), queue.Hash([]byte(m.group)))
	req := &wire.InitTxnRequest{
		Producer: wire.TxnProducer{TxnID: id, ID: wire.NoProducer, Epoch: -1},
		Instance: mv.instance, TimeoutMillis: uint32(m.TxnTimeout.Milliseconds()),
	}
	resp := new(wire.InitTxnResponse)
	m.callCoordinator(wire.TxnCoordinator, id, req, resp, func(err error) {
		if err == nil {
			m.mover.producer = resp.Producer
		}
		done(err)
	})
}

func (m *machine) buildLetters(mv *move, done func(error)) {
	t := m.image.Topic(wire.DeadLetterTopic(m.group))
	if t == nil {
		m.post(func() { done(wire.Errorf(wire.CodeBusy, "topic %s does not exist", wire.DeadLetterTopic(m.group))) })
		return
	}
	mv.target = m.letters.log
	builder := wire.NewBuilder(wire.BuilderOptions{
		Topic: t.ID, Producer: m.mover.producer.ID, ProducerEpoch: m.mover.producer.Epoch,
		Transactional: true, MaxBytes: wire.MaxMovedBatchBytes,
	})
	now := m.now.Wall
	finish := func(batch wire.Batch, err error) {
		m.post(func() {
			mv.batch = batch
			done(err)
		})
	}
	if !m.Data.CPU().Submit(func() { finish(mv.build(builder, now)) }, func() { finish(nil, dataplane.ErrPanic) }) {
		finish(nil, wire.CodeBusy)
	}
}

func (m *machine) appendLetters(mv *move, done func(error)) {
	req := &wire.ProduceRequest{
		Acks: wire.AcksAll, TimeoutMillis: uint32(m.TxnTimeout.Milliseconds()),
		Batches: []wire.Batch{mv.batch}, TxnID: m.mover.producer.TxnID,
	}
	resp := new(wire.ProduceResponse)
	m.callLeader(mv.target.id, req, resp, func(err error) {
		if err == nil && resp.Results[0].Code != wire.CodeOK {
			err = &wire.Error{Code: resp.Results[0].Code, Message: resp.Results[0].Message}
		} else if err == nil {
			mv.base = resp.Results[0].Base
		}
		done(err)
	})
}

// stageStates takes the records out of their queues. No other save of those may follow until the commit.
func (m *machine) stageStates(mv *move, done func(error)) {
	for i := len(mv.states); i < len(mv.parts); i++ {
		s := mv.parts[i].stream
		if s.closed != nil || mv.target != m.letters.log || mv.base < 0 {
			m.post(func() { done(errClosedStream) })
			return
		}
		mv.parts[i].hold(mv.base)
		mv.base += wire.Offset(len(mv.parts[i].letters))
		s.q.Moved(mv.parts[i].letters)
		s.moving, s.partition.dry = true, false
		mv.states = append(mv.states, m.snapshot(s))
	}
	if mem.Mutant("dead letter committed without its state") {
		done(nil)
		return
	}
	req := brokerapi.SaveSharesRequest{Group: m.group, Producer: m.mover.producer, States: mv.states}
	m.callCoordinator(wire.GroupCoordinator, m.group, &req, new(brokerapi.SaveSharesResponse), done)
}

// hold makes the keys of p's letters wait, or wait on. They were written from an offset on.
func (p movePart) hold(at wire.Offset) {
	switch main := p.stream.partition.streams[source]; {
	case main == p.stream:
		main.q.Hold(p.letters, at)
	case main != nil && main.q != nil:
		for i, l := range p.letters {
			main.q.NoteLetter(l.Key, at+wire.Offset(i))
		}
	}
}

var errClosedStream = wire.Errorf(wire.CodeConflict, "a partition was unloaded while its dead letters were written")

func (m *machine) commitLetters(_ *move, done func(error)) {
	req, resp := &wire.EndTxnRequest{Producer: m.mover.producer, Commit: true}, new(wire.EndTxnResponse)
	m.callCoordinator(wire.TxnCoordinator, req.Producer.TxnID, req, resp, func(err error) {
		if err == nil {
			m.mover.producer = resp.Next
		}
		done(err)
	})
}
