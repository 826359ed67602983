package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// One TCP connection rarely fills a long link, and a connection is idle while its
	// batches are committed, so partitions share several.
	connectionsPerBroker = 16
	maxFetchBytes        = 15 << 20
	maxInFlightBytes     = 128 << 20 // of one mirror on one broker
)

// A flight is the fetch in progress on a route.
type flight struct {
	sent       time.Duration
	partitions []*partition
}

// abandonDeposed fails the overdue fetches from brokers that no longer lead one of
// their partitions. A hung broker would hold them for maxSilence.
func (r *Fetcher) abandonDeposed() {
	for _, to := range slices.SortedFunc(maps.Keys(r.fetching), upstream.Route.Compare) {
		moved := func(p *partition) bool { return p.addr != "" && p.addr != to.Addr }
		if f := r.fetching[to]; r.Now().Mono-f.sent >= overdueAfter && slices.ContainsFunc(f.partitions, moved) {
			r.Upstream.Disconnect(to)
		}
	}
}

// divide spreads each source broker's partitions over its routes.
func (r *Fetcher) divide() {
	count := map[string]int{}
	for _, p := range r.partitions {
		if n := count[p.addr] % connectionsPerBroker; n != p.routeNumber {
			p.routeNumber = n
			r.rouse(p)
		}
		count[p.addr]++
	}
}

// pull starts a fetch on each idle route.
func (r *Fetcher) pull() {
	clear(r.routes)
	r.awake = slices.DeleteFunc(r.awake, func(p *partition) bool {
		p.listed = p.restsIn == nil
		return !p.listed
	})
	for _, p := range r.awake {
		r.routes[p.route()] = append(r.routes[p.route()], p)
	}
	routes := slices.Collect(maps.Keys(r.routes))
	for to := range r.sessions {
		if r.watches(to) && r.routes[to] == nil {
			routes = append(routes, to)
		}
	}
	slices.SortFunc(routes, upstream.Route.Compare)
	r.pullOn(routes...)
}

func (r *Fetcher) watches(to upstream.Route) bool {
	return r.sessions[to] != nil && len(r.sessions[to].resting) > 0
}

// pullOn starts a fetch on those of the routes that are idle.
func (r *Fetcher) pullOn(routes ...upstream.Route) {
	now := r.Now()
	if r.Stopped || r.Ended() {
		return
	}
	if r.limit != nil && r.limit.Wait(now) > 0 {
		r.Wheel.Set(&r.wake, now.Mono+r.limit.Wait(now))
		return
	}
	due := map[upstream.Route][]*partition{}
	for _, to := range routes {
		if to.Addr == "" || r.fetching[to] != nil {
			continue
		}
		for _, p := range r.routes[to] {
			if p.route() == to && p.restsIn == nil && p.replica != nil && p.due(now.Mono) {
				due[to] = append(due[to], p)
			}
		}
	}
	routes = slices.DeleteFunc(routes, func(to upstream.Route) bool { return r.fetching[to] != nil || due[to] == nil && !r.watches(to) })
	active := int64(max(len(routes)+len(r.fetching), 1))
	maxBytes := min(maxFetchBytes, maxInFlightBytes/active)
	if r.limit != nil {
		maxBytes = min(maxBytes, max(r.share/active/2, 16<<10))
	}
	for _, to := range routes {
		if due[to] != nil || r.watches(to) { // unless it has just been merged
			r.fetch(to, append(due[to], r.maybeMerge(to)...), maxBytes)
		}
	}
}

// pollEvery is how often a mirror that does not copy asks for its lag.
const pollEvery = 2 * time.Second

// fetch copies from the partitions, those served longest ago first.
func (r *Fetcher) fetch(to upstream.Route, partitions []*partition, maxBytes int64) {
	slices.SortStableFunc(partitions, func(a, b *partition) int { return cmp.Compare(a.servedAt, b.servedAt) })
	for _, p := range partitions {
		r.occupy(p)
	}
	f := &flight{r.Now().Mono, partitions}
	r.fetching[to] = f
	if r.FromKafka() {
		fetchKafka(r, to, partitions, maxBytes, func(err error) { r.finish(to, nil, err) })
		return
	}
	if r.sessions[to] == nil {
		r.sessions[to] = &session{resting: map[wire.PartitionID]*partition{}}
	}
	s := r.sessions[to]
	if r.State == wire.MirrorRunning { // a drain also waits for logs to become final
		s.sequence++
	}
	req := &wire.MirrorFetchRequest{
		Codec: r.Codec, MaxWaitMillis: uint32(upstream.FetchWait.Milliseconds()), MaxBytes: uint32(maxBytes), Session: s.id, Sequence: s.sequence,
		Registers: true,
	}
	for _, p := range partitions {
		q := p.fetchPosition(req.MaxBytes)
		if !r.copies(p) {
			q.Offset = -1 // refused, with the source's offsets
		}
		req.Partitions = append(req.Partitions, q)
	}
	resp, sent, unused := new(wire.MirrorFetchResponse), r.Now().Wall, r.unused[to]
	delete(r.unused, to)
	fail := func(err error) {
		if unused && (errors.Is(err, wire.ErrNotSent) || errors.Is(err, wire.ErrConnLost)) {
			err = nil // dial again at once
		}
		delete(r.sessions, to)
		r.finish(to, r.endSession(s), err)
	}
	r.Upstream.GoBuf(to, req, resp, func(frame *mem.Buf, err error) {
		if err != nil {
			fail(err)
			return
		}
		r.charge(len(resp.Body))
		answered := slices.Concat(partitions, r.claim(s, resp, sent))
		f.partitions = slices.DeleteFunc(slices.Clone(answered), func(p *partition) bool { return p == nil })
		r.Pool.Submit(func() {
			defer frame.Release()
			copies, buf, err := unpack(resp, answered, sent)
			r.Then(host.OnSuccess(fail, func() {
				end := func() {
					buf.Release()
					r.finish(to, r.rest(to, s, copies), nil)
				}
				r.confirmFences(to, copies, func() { r.applyAll(copies, end) })
			}))(err)
		}, nil)
		if s.merged && len(resp.Woken) > 0 {
			r.split(s, f.partitions)
		}
	})
}

func (r *Fetcher) occupy(p *partition) {
	p.busy, p.fence = true, nextFence(r.image, p.ID, p.sourceMeta)
}

// finish ends the flight on a route. roused has the partitions of a session that has ended with it.
func (r *Fetcher) finish(to upstream.Route, roused []*partition, err error) {
	moved := false
	for _, p := range slices.Concat(r.fetching[to].partitions, roused) {
		p.busy, moved = false, moved || p.route() != to
		if err != nil {
			p.addr = ""
			r.fail(p, err)
		}
	}
	delete(r.fetching, to)
	if moved { // other routes may have been waiting for these partitions
		r.pull()
	} else {
		r.pullOn(to)
	}
}

// charge counts received bytes against the rate.
func (r *Fetcher) charge(bytes int) {
	if r.Received += int64(bytes); r.limit != nil {
		r.limit.Take(r.Now(), int64(bytes))
	}
}

// A fetched holds the outcome of a fetch for one partition.
type fetched struct {
	*partition
	result  *wire.FetchResult
	final   wire.Offset
	sent    int64 // when the request left, in ms
	data    []byte
	newest  int64 // from Kafka: the latest timestamp in data, in ms
	dropped []kafkasource.Span
	next    position
	atFence bool // once data is appended
	err     error

	unconfirmed error       // why the fence may yet move
	thinnedTo   wire.Offset // the end of the last batch in data that lacks records
}

// unpack runs on the pool. The positions of busy partitions do not change. It skips the results of nil partitions.
func unpack(resp *wire.MirrorFetchResponse, partitions []*partition, sent int64) ([]fetched, *mem.Buf, error) {
	results, buf, err := resp.Unpack()
	if err != nil {
		return nil, nil, err
	}
	if len(results) != len(partitions) || len(resp.Final) != len(partitions) {
		buf.Release()
		return nil, nil, upstream.ErrOtherPartitions
	}
	all := make([]fetched, 0, len(partitions))
	for i, p := range partitions {
		if p == nil {
			continue
		}
		f := fetched{partition: p, result: &results[i], final: resp.Final[i], sent: sent}
		at := p.position
		if at.lastTime = p.replica.View().Log.LastAppendTime(); meta.IsHandlerTopic(p.Topic) {
			at.skipTo = maxGap
		}
		f.atFence = p.fence.cut(f.result, at.end)
		f.data, f.next, f.err = at.follow(f.result, p.ID, p.epoch)
		if f.result.Code == wire.CodeQuota && resp.Quota != "" {
			f.err = fmt.Errorf("%w: %s", f.err, resp.Quota)
		}
		for b, err := range wire.Batches(f.data) {
			if err == nil && b.Count() <= int(b.LastOffsetDelta()) {
				f.thinnedTo = b.NextOffset()
			}
		}
		all = append(all, f)
	}
	return all, buf, nil
}

// applyAll appends to all partitions at once, and calls done when all are committed.
func (r *Fetcher) applyAll(all []fetched, done func()) {
	applied := work.Countdown(len(all)+1, done)
	defer applied()
	for _, f := range all {
		r.apply(f, func(err error) {
			if err != nil {
				r.fail(f.partition, err)
			}
			applied()
		})
	}
}

func (r *Fetcher) apply(f fetched, done func(error)) {
	f.fetchedEpoch = f.result.Epoch
	if code := f.result.Code; code == wire.CodeOK || code == wire.CodeOutOfRange {
		f.SourceEnd = f.result.Committed
	} else {
		f.addr = ""
	}
	switch {
	case r.Stopped || !r.copies(f.partition):
		if f.retryAt = r.Now().Mono + pollEvery; f.addr != "" {
			f.noteContact()
		}
		done(nil)
	case f.err != nil:
		done(f.err)
	case len(f.data) == 0:
		r.appended(f, done)
	case r.FromKafka():
		appendKafka(r, f, done)
	default:
		r.write(f.partition, f.data, host.OnSuccess(done, func() {
			if f.end < f.from && !meta.IsHandlerTopic(f.Topic) { // followTrim heeds the cut
				r.Data.Trim(nil, f.ID, f.from, func(wire.Offset, error) {}) // else retention removes the empty batches
			}
			f.servedAt, f.syncedAt = r.Now().Mono, max(f.syncedAt, f.replica.View().Log.LastAppendTime())
			r.appended(f, done)
		}))
	}
}

// appended follows the commit of a fetch's batches.
func (r *Fetcher) appended(f fetched, done func(error)) {
	if f.advance(); r.FromKafka() {
		f.txn.observe(f.End, f.result, r.Now().Mono)
	}
	r.followTrim(f)
	if f.atFence {
		r.copyFence(f, done)
		return
	}
	done(nil)
}

// followTrim deletes the retries and dead letters that the source has finished with.
// Their topics have no retention. From Kafka it follows every log start.
func (r *Fetcher) followTrim(f fetched) {
	if !r.FromKafka() && !meta.IsHandlerTopic(f.Topic) {
		return
	}
	start, have := min(f.result.LogStart, f.replica.View().Committed), logStart(r.Data, f.partition)
	if r.FromKafka() {
		start = min(start, trimBound(r.image, f.partition))
	} else if start > have {
		start = min(start, r.bounds.Of(r.Image(), f.ID).Trim)
	}
	if start > have && !f.trimming {
		f.trimming = true
		r.Data.Trim(nil, f.ID, start, func(wire.Offset, error) { r.Post(func() { f.trimming = false }) }) // the next fetch tries again
	}
}

func (f fetched) advance() {
	f.position, f.End, f.intactFrom = f.next, f.next.end, max(f.intactFrom, f.thinnedTo)
	f.Drained = f.overlap == nil && (f.End == f.final || mem.Mutant("mirror promoted before it has drained"))
	f.noteContact()
}

func (f fetched) noteContact() {
	if f.Error, f.current = "", f.End >= f.SourceEnd; f.current {
		f.syncedAt = f.sent // a later time from a wrong clock would hide the lag
	}
}
