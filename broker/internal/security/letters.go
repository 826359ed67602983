package security

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/task"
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
	waiting *letterScan                 // for the request
	unread  cow.Map[wire.TopicID, bool] // the scans that are not recorded
	seen    *coord.Image                // by follow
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
	now, image := r.node.Now().Mono, r.service.guard.Load().image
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
	r.follow(image)
	wakeAt := now + maxLetterPause
	for id := range cow.From(r.unread, 0) {
		s := r.scans[id]
		if s.retryAt <= now {
			r.waiting = s
			r.request(image, image.TopicByID(id), s)
			return
		}
		wakeAt = min(wakeAt, s.retryAt)
	}
	if cow.Len(r.unread) > 0 {
		r.task.WakeAt(wakeAt)
	}
}

// follow reviews the topics that have changed, or whose recorded origins have.
func (r *letterReader) follow(image *coord.Image) {
	for before, after := range image.TopicChanges(r.seen) {
		r.review(image, cmp.Or(after, before).ID)
	}
	for key := range image.ChangedKeys(r.seen, ownership.OriginTable) {
		name, _, _ := strings.Cut(key, "/")
		if t := image.AnyTopic(name); t != nil {
			r.review(image, t.ID)
		}
	}
	r.seen = image
}

// review starts or drops the scan of a topic.
func (r *letterReader) review(image *coord.Image, id wire.TopicID) {
	switch t, s := image.TopicByID(id), r.scans[id]; {
	case !r.reads(t):
		delete(r.scans, id)
		cow.Set(&r.unread, id, false)
	case s == nil, s.recorded && len(ownership.RecordComplete(image, t)) > 0: // it has been a mirror since
		r.scans[id] = &letterScan{origins: map[string]bool{}}
		cow.Set(&r.unread, id, true)
	}
}

// reads reports whether t, which may be nil, is a dead-letter topic that this broker
// leads, and that neither a mirror nor a restore is filling.
func (r *letterReader) reads(t *coord.Topic) bool {
	return t != nil && wire.IsDeadLetterTopic(t.Name) && !t.Trashed() && t.States[0].Leader == r.node.ID() &&
		t.Config.Mirror != coord.MirrorTarget && t.Config.Mirror != coord.MirrorRestoring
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
			cow.Set(&r.unread, t.ID, false)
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
	r.node.Net().Call(leader, peernet.Service, req, &resp, func(err error) {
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
