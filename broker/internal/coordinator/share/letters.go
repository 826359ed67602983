package share

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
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
	*env
	calls      *callTable
	partitions *partitionSet
	letters    *letterWatch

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
	base     wire.Offset // in the target, of the first part that has not been staged
	batch    wire.Batch
	states   []peer.ShareState // parallel to parts, once the records have left their queues
}

type movePart struct {
	stream  *stream
	letters []queue.Letter
}

// moveSteps can each be repeated. They call done in a later turn, or with nil at once.
var moveSteps = []func(mo *mover, mv *move, done func(error)){
	(*mover).prepareTopics, (*mover).initProducer, (*mover).buildLetters,
	(*mover).appendLetters, (*mover).stageStates, (*mover).commitLetters,
}

func (mo *mover) advance() {
	if mo.move == nil {
		mo.beginMove()
	}
	for mv := mo.move; mv != nil && mv == mo.move && !mv.busy && mo.due(mv.retryAt); {
		mv.busy = true
		moveSteps[mv.step](mo, mv, func(err error) { mo.finishStep(mv, err) })
	}
}

func (mo *mover) beginMove() {
	var mv move
	var parked int
	size, limit, found := 0, max(moveBytes>>mo.halvings, 1), false
	for n := 0; n < len(mo.partitions.list) && len(mv.parts) < maxMoveStreams && size < limit && parked < maxMoveParked; n++ {
		p := mo.partitions.list[(mo.first+n)%len(mo.partitions.list)]
		for _, s := range p.streams {
			if s == nil || s.q == nil || s.q.Dead() == 0 {
				continue
			}
			found = true
			if !mo.due(mo.notBefore) {
				return
			}
			if mv.source != 0 && mv.source != p.id.Topic {
				continue
			}
			if t := mo.image.TopicByID(s.id.Topic); t != nil && !t.Config.Cleanup.Compacts() {
				s.q.FinishErased()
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
		mo.trouble = trouble{}
	}
	if len(mv.parts) > 0 {
		mv.topic, mv.instance, mv.deadline = mo.image.TopicByID(mv.source).Name, mo.NewID(), mo.now.Mono+mo.TxnTimeout
		mo.move, mo.first = &mv, (mo.first+1)%len(mo.partitions.list)
	}
}

func (mo *mover) finishStep(mv *move, err error) {
	mv.busy = false
	switch {
	case err == nil && mv.step+1 < len(moveSteps):
		mv.step++
	case err == nil:
		mo.finishMove(mv)
	case wire.CodeOf(err).Retriable() && mo.now.Mono < mv.deadline && !mv.wastedCreation(err):
		mo.trouble.note(err, mo.now.Mono)
		mv.retryAt = mo.now.Mono + mo.trouble.pause(mo.now.Mono)
	default:
		mo.failMove(mv, err)
	}
}

func (mo *mover) finishMove(mv *move) {
	for i, part := range mv.parts {
		part.stream.saves.moving = false
		// A response that waits needs an ordinary save, since only its result names the members that are leaving.
		if saves := &part.stream.saves; saves.awaited <= saves.saved {
			saves.confirm(mv.states[i], mo.now.Mono)
		}
		mo.stats.letters.Add(int64(len(part.letters)))
		mo.counter.counts().letters.Add(int64(len(part.letters)))
	}
	mo.move, mo.trouble, mo.notBefore = nil, trouble{}, mo.now.Mono+movePause
	if len(mv.batch) >= moveBytes/8 || mo.halvings > 0 { // more are likely to wait
		mo.notBefore = 0
	}
	mo.halvings = max(mo.halvings-1, 0)
}

// failMove leaves the letters to the next move. Once their records have left the queues,
// only the store knows whether they have moved.
func (mo *mover) failMove(mv *move, err error) {
	if wire.CodeOf(err) == wire.CodeTooLarge && moveBytes>>mo.halvings > 1 {
		mo.halvings++
	}
	if mv.batch != nil {
		mo.Abort(mo.producer.ID)
	}
	for i := range mv.states {
		mo.partitions.reload(mv.parts[i].stream)
	}
	mo.trouble.note(err, mo.now.Mono)
	mo.move, mo.producer, mo.prepared = nil, wire.TxnProducer{}, nil
	mo.notBefore = mo.now.Mono + mo.trouble.pause(mo.now.Mono)
	if mv.wastedCreation(err) {
		mo.notBefore += min(mo.now.Mono-mo.trouble.since, maxPreparePause)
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

func (mo *mover) prepareTopics(mv *move, done func(error)) {
	retries := mo.image.Topic(wire.RetryTopic(mo.group, mv.topic))
	uncovered := func(p movePart) bool { return int(p.stream.id.Partition) >= len(retries.States) }
	if mo.prepared[mv.source] && retries != nil && !slices.ContainsFunc(mv.parts, uncovered) && mo.image.Topic(wire.DeadLetterTopic(mo.group)) != nil {
		done(nil)
		return
	}
	consumer := mo.consumer
	mo.Prepare(consumer, mo.group, mv.topic, func(err error) {
		mo.post(func() {
			if mo.prepared == nil {
				mo.prepared = map[wire.TopicID]bool{}
			}
			mo.prepared[mv.source] = err == nil && consumer == mo.consumer
			done(err)
		})
	})
}

func (mo *mover) initProducer(mv *move, done func(error)) {
	if mo.producer.ID != 0 {
		done(nil)
		return
	}
	// Two groups whose names begin alike must not fence each other.
	id := fmt.Sprintf("%sbroker-%d-%x", handlertopic.TxnPrefix(mo.group), mo.Node.ID(), queue.Hash([]byte(mo.group)))
	req := &wire.InitTxnRequest{
		Producer: wire.TxnProducer{TxnID: id, ID: wire.NoProducer, Epoch: -1},
		Instance: mv.instance, TimeoutMillis: uint32(mo.TxnTimeout.Milliseconds()),
	}
	resp := new(wire.InitTxnResponse)
	mo.calls.toCoordinator(wire.TxnCoordinator, id, req, resp, func(err error) {
		if err == nil {
			mo.producer = resp.Producer
		}
		done(err)
	})
}

func (mo *mover) buildLetters(mv *move, done func(error)) {
	t := mo.image.Topic(wire.DeadLetterTopic(mo.group))
	if t == nil {
		mo.post(func() { done(wire.Errorf(wire.CodeBusy, "topic %s does not exist", wire.DeadLetterTopic(mo.group))) })
		return
	}
	mv.target = mo.letters.log
	builder := wire.NewBuilder(wire.BuilderOptions{
		Topic: t.ID, Producer: mo.producer.ID, ProducerEpoch: mo.producer.Epoch,
		Transactional: true, MaxBytes: wire.MaxMovedBatchBytes,
	})
	now := mo.now.Wall
	finish := func(batch wire.Batch, err error) {
		mo.post(func() {
			mv.batch = batch
			done(err)
		})
	}
	if !mo.Data.CPU().Submit(func() { finish(mv.build(builder, now)) }, func() { finish(nil, dataplane.ErrPanic) }) {
		finish(nil, wire.CodeBusy)
	}
}

func (mo *mover) appendLetters(mv *move, done func(error)) {
	req := &wire.ProduceRequest{
		Acks: wire.AcksAll, TimeoutMillis: uint32(mo.TxnTimeout.Milliseconds()),
		Batches: []wire.Batch{mv.batch}, TxnID: mo.producer.TxnID,
	}
	resp := new(wire.ProduceResponse)
	mo.calls.toLeader(mv.target.id, req, resp, func(err error) {
		if err == nil && resp.Results[0].Code != wire.CodeOK {
			err = &wire.Error{Code: resp.Results[0].Code, Message: resp.Results[0].Message}
		} else if err == nil {
			mv.base = resp.Results[0].Base
		}
		done(err)
	})
}

// stageStates takes the records out of their queues. No other save of these queues may follow until the commit.
func (mo *mover) stageStates(mv *move, done func(error)) {
	for i := len(mv.states); i < len(mv.parts); i++ {
		s := mv.parts[i].stream
		if s.closed != nil || mv.target != mo.letters.log || mv.base < 0 {
			mo.post(func() { done(errClosedStream) })
			return
		}
		mv.parts[i].hold(mv.base)
		mv.base += wire.Offset(len(mv.parts[i].letters))
		s.q.Moved(mv.parts[i].letters)
		s.saves.moving, s.partition.dry = true, false
		mv.states = append(mv.states, s.snapshot(mo.now))
	}
	if mem.Mutant("dead letter committed without its state") {
		done(nil)
		return
	}
	req := peer.SaveSharesRequest{Group: mo.group, Producer: mo.producer, States: mv.states}
	mo.calls.toCoordinator(wire.GroupCoordinator, mo.group, &req, new(peer.SaveSharesResponse), done)
}

// hold makes the keys of p's letters wait, or wait on. They were written from an offset on.
func (p movePart) hold(at wire.Offset) {
	switch main := p.stream.partition.streams[source]; {
	case main == p.stream:
		main.q.Hold(p.letters, at)
	case main != nil && main.q != nil:
		for i, l := range p.letters {
			main.q.Waits.NoteLetter(l.Key, at+wire.Offset(i))
		}
	}
}

var errClosedStream = wire.Errorf(wire.CodeConflict, "a partition was unloaded while its dead letters were written")

func (mo *mover) commitLetters(_ *move, done func(error)) {
	req, resp := &wire.EndTxnRequest{Producer: mo.producer, Commit: true}, new(wire.EndTxnResponse)
	mo.calls.toCoordinator(wire.TxnCoordinator, req.Producer.TxnID, req, resp, func(err error) {
		if err == nil {
			mo.producer = resp.Next
		}
		done(err)
	})
}
