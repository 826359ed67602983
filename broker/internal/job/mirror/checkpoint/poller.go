package checkpoint

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/failures"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	cutEvery     = 500 * time.Millisecond
	cutSilence   = 4 * time.Second  // after which another broker of the source is asked
	failingAfter = 3 * time.Second  // without a cut, topics stop waiting for their first
	maxPause     = 30 * time.Second // that a source can ask for, and between the listings of its brokers
	// partInterval spaces the cuts in which more than 100,000 parts change.
	partInterval = 5 * time.Microsecond
	// quietAfter gives the bounds and the pages time to follow the last change.
	quietAfter = 2*DropEvery + boundsEvery
)

// errOldSource is the status of a mirror whose source takes no cuts.
var errOldSource error = failures.Failure{Kind: failures.SourceWithoutCuts}

// A poller is the part of a checkpointer that asks the source for cuts.
type poller struct {
	k      *Checkpointer
	source *upstream.Client
	pages  pageCopier

	last     cut.Follower
	mirrored selection
	omitted  cut.Set         // by the latest cut, although asked for
	before   *standby.Copies // as they were when the cut under way was asked for; nil: none is

	// Since changedAt, all cuts have been alike and of all topics that are being copied.
	changedAt time.Duration
	under     setup // of the latest cut
	latest    int64 // its time
	renewed   bool  // by the last step, in place of a cut
	complete  bool  // the latest cut and the base have all linked topics, and that cut has no other

	compared map[wire.TopicID]int64 // by copy, the lineage of the source that it is known to agree with

	dueAt, locateAt time.Duration
	tried           int64 // the version of the record under which the last attempt began
	problem         error
	failedAt        time.Duration // when problem arose
	partialAt       time.Duration // since when all cuts have had unavailable topics; 0: the latest had none
}

func (t *poller) reconnect() {
	next := upstream.NewClient(t.k.s, t.k.r.Record)
	next.Silence = cutSilence
	if t.source != nil {
		next.Brokers, next.NextBroker = t.source.Brokers, t.source.NextBroker
		t.source.Close()
	}
	t.source, t.dueAt = next, 0
	t.compared = map[wire.TopicID]int64{}
	t.renewed, t.complete = false, false
	t.last.Redirected()
}

func (t *poller) failing() bool {
	return t.problem == errOldSource || t.problem != nil && t.k.s.Now().Mono-t.failedAt > failingAfter
}

func (t *poller) staysPartial() bool {
	return t.partialAt != 0 && t.k.s.Now().Mono-t.partialAt > failingAfter
}

func (t *poller) step(co *task.Coro) {
	k, r, now := t.k, t.k.r, t.k.s.Now().Mono
	if k.base == nil || now < t.dueAt || !r.Pulls() && !(r.Stage() == meta.Choosing && t.tried != r.Version) || len(k.links()) == 0 {
		return
	}
	if r.State != wire.MirrorDraining { // else clients are waiting
		t.dueAt = now + max(cutEvery, time.Duration(t.last.Received)*partInterval) - stepInterval/2
	}
	t.locate(co)
	renewed, err := t.maybeRenew(co, r)
	t.renewed = renewed && r == k.r
	if !renewed && err == nil && r == k.r {
		err = t.take(co, r)
	}
	if t.tried = r.Version; r != k.r {
		return // its connection was closed
	}
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.CodeQuota {
		t.dueAt = max(t.dueAt, now+min(refusal.RetryAfter, maxPause))
		if t.problem != nil {
			return // that has used up the source's patience
		}
	}
	if errors.Is(err, wire.CodeUnsupported) {
		err, t.dueAt = errOldSource, now+fetch.LocateEvery
	}
	if t.problem == nil {
		t.failedAt = now
	}
	t.problem = err
}

// ask makes one attempt, since each may hold the source's commits.
func (t *poller) ask(co *task.Coro, body, result any) (data [][]byte, err error) {
	var resp wire.MirrorCutResponse
	source := t.source
	source.TryBrokers(func(addr string) error {
		if err = source.Call(co, addr, cut.NewRequest(cut.Actions, body), &resp); errors.Is(err, wire.ErrNotSent) {
			return err
		}
		return nil
	})
	if err != nil {
		passing := errors.Is(err, wire.CodeQuota) || errors.Is(err, wire.CodeBusy)
		if !passing || !t.last.HasSession() || t.failing() {
			source.NextBroker++
			t.last.Redirected()
		}
		return nil, err
	}
	return cut.Decode(resp.Body, resp.Data, result)
}

func (t *poller) asker(co *task.Coro) cut.Ask {
	return func(body, result any) ([][]byte, error) { return t.ask(co, body, result) }
}

// maybeRenew gives the base a later time if the source has not changed since. A promotion always takes a cut.
func (t *poller) maybeRenew(co *task.Coro, r *upstream.Instance) (bool, error) {
	k, now := t.k, t.k.s.Now()
	quiet := now.Mono-t.changedAt >= quietAfter && t.under == k.setup() && t.problem == nil && k.problem == nil
	reached := k.base.Time == t.latest && k.base.Newest() == t.latest && len(k.queue.Cuts()) == 0 && k.saving == nil
	relist := len(t.pages.held) > 0 && now.Mono >= t.pages.relistAt
	if !quiet || relist || !reached || r.State != wire.MirrorRunning {
		return false, nil
	}
	at, err := t.last.Check(t.asker(co))
	if err != nil || at == 0 || k.stopped || r != k.r {
		return false, err
	}
	base := k.base.Renewed(at, now.Wall) // only this coroutine could have queued another
	if err := co.Wait(func(done func(error)) { k.store.Save(k.epoch, r.ID, base, done) }); err != nil {
		return false, err
	}
	k.base, k.baseAt, t.latest = base, k.s.Now().Mono, at
	return true, nil
}

func (t *poller) locate(co *task.Coro) {
	if now := t.k.s.Now().Mono; now >= t.locateAt && t.problem == nil && cow.Len(t.last.Topics) > 0 { // the seeds may be few
		t.locateAt = now + maxPause
		source, driver := t.source, t.source.NextBroker
		source.Metadata(co, []string{})
		source.NextBroker = driver // it has the session
	}
}

func (t *poller) take(co *task.Coro, r *upstream.Instance) error {
	k := t.k
	req := cut.Request{Patterns: r.Topics, Groups: r.Groups, Base: k.base.Marks}
	under, asked, before, askedAt := k.setup(), t.wanted(r), k.copies().view, k.s.Now().Wall
	changed := under != t.under
	t.under, t.before = setup{}, &before // until the cut is queued
	defer func() { t.before = nil }()
	resp, err := t.last.Take(t.asker(co), asked, req)
	if err != nil {
		return err
	}
	t.mirrored.update(t.last.Topics, k.copies().links, &r.Record, k.s.Image())
	c := &standby.Cut{
		Time: resp.Time, TakenAt: askedAt, Topics: t.mirrored.topics, Others: t.last.Others, Ended: resp.Copies,
		Marks: resp.Marks, Ties: resp.Ties, Unavailable: resp.Unavailable,
	}
	changed = t.noteOmitted(c, asked, before) || changed
	t.complete = false
	if err := t.checkDelayCopies(c); err != nil {
		return err
	}
	if err := t.checkLineage(co, r, c); err != nil {
		return err
	}
	t.complete = t.mirrored.missing.Len() == 0 && c.Len() == len(k.links()) && len(c.Unavailable) == 0 && len(k.uncovered(k.copies().absent)) == 0
	if err := t.pages.sync(co, k, r, c); err != nil {
		return fmt.Errorf("delayed records: %w", err)
	}
	if len(c.Unavailable) == 0 {
		t.partialAt = 0
	} else {
		t.partialAt = cmp.Or(t.partialAt, k.s.Now().Mono)
	}
	if changed || len(c.Unavailable) > 0 || !t.last.Same || len(k.queue.Cuts()) > 0 {
		t.changedAt = k.s.Now().Mono
	}
	t.under, t.latest = under, c.Time
	k.queue.Add(c, before)
	return nil
}

// uncovered returns those of some linked topics about which the base says nothing.
func (k *Checkpointer) uncovered(topics cut.Set) []wire.TopicID {
	return slices.DeleteFunc(slices.Collect(topics.All()), func(id wire.TopicID) bool { return k.base.For(id, k.catalog.view.Local(id)) != nil })
}

// wanted returns the topics to ask for.
func (t *poller) wanted(r *upstream.Instance) cut.Set {
	c := t.k.copies()
	t.mirrored.update(t.last.Topics, c.links, &r.Record, t.k.s.Image())
	return t.mirrored.running.Without(t.k.uncovered(c.lagging)...)
}

// noteOmitted completes c.Others, and reports whether c omits a topic that is being copied.
func (t *poller) noteOmitted(c *standby.Cut, asked cut.Set, before standby.Copies) (running bool) {
	var omitted, others []wire.TopicID
	for id := range t.mirrored.missing.All() {
		// The source may have deleted it. One that was linked meanwhile may be newer than the cut.
		if c.Omits(id) && before.Local(id) != 0 {
			others, running = append(others, cut.Half(id)), running || t.mirrored.running.Has(id)
		}
		if c.Omits(id) && asked.Has(id) {
			omitted = append(omitted, id)
		}
	}
	for id := range t.mirrored.unwanted.All() {
		others = append(others, cut.Half(id))
	}
	t.omitted, c.Others = cut.SetOf(omitted...), c.Others.With(others...)
	return running
}

// checkDelayCopies leaves out the topics with delayed records for a partition that has no copy yet. It fails if the others must wait too.
func (t *poller) checkDelayCopies(c *standby.Cut) error {
	waiting := map[wire.TopicID]string{}
	for topic := range c.Delayed() {
		for _, p := range topic.Delays.All() {
			n := cut.PartitionOf(p)
			if t.k.s.Image().Partition(topic.Copy(n)) != nil {
				continue
			}
			if len(c.Marks) == 0 {
				return fmt.Errorf("%s/%d has no copy yet", topic.Name, n)
			}
			waiting[topic.Topic] = topic.Name
		}
	}
	c.LeaveOut(waiting, "a partition with delayed records has no copy yet")
	return nil
}
