package security

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

const (
	originHeader     = "teralog.topic"
	letterFetchBytes = 1 << 20
	maxLetterOrigins = 10_000 // of one topic; with more, they stay unknown
	minLetterPause   = 50 * time.Millisecond
	maxLetterPause   = time.Minute
)

var errTooManyOrigins = errors.New("the letters name too many topics")

// A letterReader reads each dead-letter topic and records the origins that its letters
// name, since their retry topics may have been deleted unobserved. The leader of the first
// partition does that, with one request in flight. Each new leader reads it again, because
// an older version may have run in between.
type letterReader struct {
	service *Service
	node    *node.Node
	task    *work.Task
	outcome atomic.Pointer[func() error] // of the request; the task runs it

	// These belong to the task.
	scans   map[wire.TopicID]*letterScan
	waiting *letterScan // for the request
	settled *guard      // the last one with nothing left to read, or nil
}

// A letterScan is the progress in one topic.
type letterScan struct {
	partition      int32
	next, end      wire.Offset // end is that of the log at the first fetch
	origins        map[string]bool
	retryAt, pause time.Duration
	recorded       bool
}

func (r *letterReader) step() {
	now, g := r.node.Now().Mono, r.service.guard.Load()
	if r.settled != nil && sameDeadLetters(r.settled, g) {
		r.settled = g
		return
	}
	r.settled = nil
	if s := r.waiting; s != nil {
		outcome := r.outcome.Swap(nil)
		if outcome == nil {
			return
		}
		r.waiting = nil
		if (*outcome)() != nil { // health reports the topic if that keeps a user out
			s.pause = task.Backoff(s.pause, minLetterPause, maxLetterPause)
			s.retryAt = now + s.pause
		}
	}
	old, wakeAt, unfinished := r.scans, now+maxLetterPause, false
	r.scans = map[wire.TopicID]*letterScan{}
	for _, id := range g.owners.DeadLetters() {
		t := g.image.TopicByID(id)
		if t.Trashed() || t.States[0].Leader != r.node.ID() {
			continue
		}
		s := old[id]
		if s == nil || s.recorded && len(ownership.RecordComplete(g.image, t)) > 0 { // it has been a mirror since
			s = &letterScan{origins: map[string]bool{}}
		}
		r.scans[id] = s
		if s.recorded {
			continue
		}
		wakeAt, unfinished = min(wakeAt, s.retryAt), true
		if r.waiting == nil && s.retryAt <= now {
			r.waiting = s
			r.request(g.image, t, s)
		}
	}
	if !unfinished {
		r.settled = g
	} else if r.waiting == nil {
		r.task.WakeAt(wakeAt)
	}
}

// sameDeadLetters reports whether the dead-letter topics, their leaders and their origins are unchanged.
func sameDeadLetters(old, g *guard) bool {
	for before, after := range g.image.TopicChanges(old.image) {
		if wire.IsDeadLetterTopic(cmp.Or(after, before).Name) {
			return false
		}
	}
	return old.owners.Revision() == g.owners.Revision()
}

func (r *letterReader) finish(outcome func() error) {
	r.outcome.Store(&outcome)
	r.task.Wake()
}

func (r *letterReader) request(image *coord.Image, t *coord.Topic, s *letterScan) {
	done := func(err error) { r.finish(func() error { return err }) }
	if int(s.partition) >= len(t.States) {
		ops := ownership.RecordOrigins(image, t, slices.Sorted(maps.Keys(s.origins)))
		ops = append(ops, ownership.RecordComplete(image, t)...)
		if len(ops) == 0 {
			s.recorded, s.origins = true, nil
			done(nil)
			return
		}
		r.node.Submit(ownership.FirstPut(ops), func(_ coord.Result, err error) { done(err) })
		return
	}
	leader := t.States[s.partition].Leader
	if leader == wire.NoNode {
		done(wire.CodeOffline)
		return
	}
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: letterFetchBytes, Partitions: []wire.FetchPartition{{
		Topic: t.ID, Partition: s.partition, Offset: s.next, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch,
		MaxBytes: letterFetchBytes,
	}}}
	var resp wire.FetchResponse
	r.node.Net().Call(leader, peer.Service, req, &resp, func(err error) {
		if err != nil || len(resp.Partitions) != 1 {
			done(cmp.Or[error](err, wire.CodeInternal))
			return
		}
		result := resp.Partitions[0]
		result.Data = bytes.Clone(result.Data)
		r.finish(func() error { return s.read(&result) })
	})
}

// read takes in a fetch. Aborted letters count, since a consumer can ask for them.
func (s *letterScan) read(r *wire.FetchResult) error {
	if r.Code == wire.CodeOutOfRange && r.LogStart != s.next {
		s.next = r.LogStart
		return nil
	}
	if r.Code != wire.CodeOK {
		return r.Code
	}
	var decoder wire.Decoder
	defer decoder.Release()
	for b, err := range wire.Batches(r.Data) {
		if err == nil {
			err = b.Verify()
		}
		if err == nil && !b.Control() {
			err = b.Records(&decoder, s.add)
		}
		if err != nil {
			return err
		}
	}
	s.end = min(cmp.Or(s.end, r.End), r.End)
	switch {
	case r.Next >= s.end:
		s.partition++
		s.next, s.end = 0, 0
	case r.Next <= s.next:
		return wire.CodeBusy // the rest is not committed yet
	default:
		s.next = r.Next
	}
	return nil
}

func (s *letterScan) add(rec *wire.Record) error {
	for _, h := range slices.Backward(rec.Headers) { // a handler's follow the record's own
		if string(h.Key) != originHeader || !wire.ValidName(string(h.Value)) {
			continue
		}
		if len(s.origins) == maxLetterOrigins {
			return errTooManyOrigins
		}
		s.origins[string(h.Value)] = true
		if !wire.IsDeadLetterTopic(string(h.Value)) { // else the record was a letter already
			break
		}
	}
	return nil
}
