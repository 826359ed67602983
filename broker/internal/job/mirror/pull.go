package mirror

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// One TCP connection rarely fills a long link, and a connection is idle while its
	// batches are committed, so partitions share several.
	connectionsPerBroker = 16
	fetchWait            = 500 * time.Millisecond
	maxFetchBytes        = 15 << 20
	maxInFlightBytes     = 128 << 20 // of one mirror on one broker
)

// A route is one connection to the source. It has one fetch at a time, which ends
// when its batches are committed here.
type route struct {
	addr   string
	number int
}

// The numbers of the routes that do not copy.
const (
	adminRoute = -1
	checkRoute = -2
)

// A flight is the fetch in progress on a route.
type flight struct {
	sent       time.Duration
	partitions []*partition
}

// abandonDeposed fails the overdue fetches from brokers that no longer lead one of
// their partitions. A hung broker would hold them for maxSilence.
func (r *runner) abandonDeposed() {
	byName := func(a, b route) int { return cmp.Or(cmp.Compare(a.addr, b.addr), cmp.Compare(a.number, b.number)) }
	for _, to := range slices.SortedFunc(maps.Keys(r.fetching), byName) {
		moved := func(p *partition) bool { return p.addr != "" && p.addr != to.addr }
		if f := r.fetching[to]; r.Now().Mono-f.sent >= overdueAfter && slices.ContainsFunc(f.partitions, moved) {
			r.source.disconnect(to)
		}
	}
}

// pull divides the partitions among the routes, and starts a fetch on each idle one.
func (r *runner) pull() {
	var routes []route
	count := map[string]int{}
	r.routes = map[route][]*partition{}
	for _, p := range r.partitions {
		to := route{p.addr, count[p.addr] % connectionsPerBroker}
		count[p.addr]++
		if r.routes[to] == nil {
			routes = append(routes, to)
		}
		r.routes[to] = append(r.routes[to], p)
	}
	r.pullOn(routes...)
}

// pullOn starts a fetch on those of the routes that are idle.
func (r *runner) pullOn(routes ...route) {
	now := r.Now()
	if r.stopped || r.forks() {
		return
	}
	if r.limit != nil && r.limit.Wait(now) > 0 {
		r.Wheel.Set(&r.wake, now.Mono+r.limit.Wait(now))
		return
	}
	due := map[route][]*partition{}
	for _, to := range routes {
		if to.addr == "" || r.fetching[to] != nil {
			continue
		}
		for _, p := range r.routes[to] {
			if p.addr == to.addr && p.replica != nil && p.due(now.Mono) {
				due[to] = append(due[to], p)
			}
		}
	}
	routes = slices.DeleteFunc(routes, func(to route) bool { return due[to] == nil })
	active := int64(max(len(routes)+len(r.fetching), 1))
	maxBytes := min(maxFetchBytes, maxInFlightBytes/active)
	if r.limit != nil {
		maxBytes = min(maxBytes, max(r.share/active/2, 16<<10))
	}
	for _, to := range routes {
		r.fetch(to, due[to], maxBytes)
	}
}

// pollEvery is how often a mirror that does not copy asks for its lag.
const pollEvery = 2 * time.Second

// fetch copies from the partitions, those served longest ago first.
func (r *runner) fetch(to route, partitions []*partition, maxBytes int64) {
	slices.SortStableFunc(partitions, func(a, b *partition) int { return cmp.Compare(a.servedAt, b.servedAt) })
	for _, p := range partitions {
		p.busy, p.fence = true, nextFence(r.image, p.ID, p.sourceMeta)
	}
	r.fetching[to] = &flight{r.Now().Mono, partitions}
	members := r.routes[to]
	finish := func(err error) {
		for _, p := range partitions {
			if p.busy = false; err != nil {
				p.addr = ""
				r.fail(p, err)
			}
		}
		delete(r.fetching, to)
		if slices.Equal(members, r.routes[to]) {
			r.pullOn(to)
		} else { // other routes may have been waiting for these partitions
			r.pull()
		}
	}
	if r.FromKafka() {
		fetchKafka(r, to, partitions, maxBytes, finish)
		return
	}
	req := &wire.MirrorFetchRequest{Codec: r.Codec, MaxWaitMillis: uint32(fetchWait.Milliseconds()), MaxBytes: uint32(maxBytes)}
	for _, p := range partitions {
		q := wire.FetchPartition{Topic: p.SourceTopic, Partition: p.ID.Partition, Offset: p.from, Epoch: p.sourceEpoch, LastEpoch: p.lastEpoch, MaxBytes: req.MaxBytes}
		if !r.copies(p) {
			q.Offset = -1 // refused, with the source's offsets
		}
		req.Partitions = append(req.Partitions, q)
	}
	resp, sent := new(wire.MirrorFetchResponse), r.Now().Wall
	r.source.goBuf(to, req, resp, func(frame *mem.Buf, err error) {
		if err != nil {
			finish(err)
			return
		}
		r.charge(len(resp.Body))
		r.pool.Submit(func() {
			defer frame.Release()
			copies, buf, err := unpack(resp, partitions, sent)
			r.then(onSuccess(finish, func() { r.applyAll(copies, func() { buf.Release(); finish(nil) }) }))(err)
		}, nil)
	})
}

// charge counts received bytes against the rate.
func (r *runner) charge(bytes int) {
	if r.received += int64(bytes); r.limit != nil {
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

	thinnedTo wire.Offset // the end of the last batch in data that lacks records
}

// unpack runs on the pool. The positions of busy partitions do not change.
func unpack(resp *wire.MirrorFetchResponse, partitions []*partition, sent int64) ([]fetched, *mem.Buf, error) {
	results, buf, err := resp.Unpack()
	if err != nil {
		return nil, nil, err
	}
	if len(results) != len(partitions) || len(resp.Final) != len(partitions) {
		buf.Release()
		return nil, nil, errOtherPartitions
	}
	all := make([]fetched, len(partitions))
	for i, p := range partitions {
		f := fetched{partition: p, result: &results[i], final: resp.Final[i], sent: sent}
		at := p.position
		if at.lastTime = p.replica.View().Log.LastAppendTime(); isHandlerTopic(p.Topic) {
			at.skipTo = maxGap
		}
		f.atFence = p.fence.cut(f.result, at.end)
		f.data, f.next, f.err = at.follow(f.result, p.ID, p.epoch)
		for b, err := range wire.Batches(f.data) {
			if err == nil && b.Count() <= int(b.LastOffsetDelta()) {
				f.thinnedTo = b.NextOffset()
			}
		}
		all[i] = f
	}
	return all, buf, nil
}

// applyAll appends to all partitions at once, and calls done when all are committed.
func (r *runner) applyAll(all []fetched, done func()) {
	left := len(all)
	for _, f := range all {
		r.apply(f, func(err error) {
			if err != nil {
				r.fail(f.partition, err)
			}
			if left--; left == 0 {
				done()
			}
		})
	}
}

func (r *runner) apply(f fetched, done func(error)) {
	f.fetchedEpoch = f.result.Epoch
	if code := f.result.Code; code == wire.CodeOK || code == wire.CodeOutOfRange {
		f.SourceEnd = f.result.Committed
	} else {
		f.addr = ""
	}
	switch {
	case r.stopped || !r.copies(f.partition):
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
		r.write(f.partition, f.data, onSuccess(done, func() {
			if f.end < f.from && !isHandlerTopic(f.Topic) { // followTrim heeds the cut
				r.Data.Trim(nil, f.ID, f.from, func(wire.Offset, error) {}) // else retention removes the empty batches
			}
			f.servedAt, f.syncedAt = r.Now().Mono, max(f.syncedAt, f.replica.View().Log.LastAppendTime())
			r.appended(f, done)
		}))
	}
}

// appended follows the commit of a fetch's batches.
func (r *runner) appended(f fetched, done func(error)) {
	if f.advance(); r.FromKafka() {
		f.txn.observe(f.End, f.result, r.Now().Mono)
	}
	r.followTrim(f)
	if f.atFence {
		r.copyFence(f.partition, done)
		return
	}
	done(nil)
}

// followTrim deletes the retries and dead letters that the source has finished with.
// Their topics have no retention. From Kafka it follows every log start.
func (r *runner) followTrim(f fetched) {
	v := f.replica.View()
	start, have := min(f.result.LogStart, v.Committed), v.Log.Start()
	if r.FromKafka() {
		start, have = min(start, trimBound(r.image, f.partition)), logStart(r.Data, f.partition)
	} else if isHandlerTopic(f.Topic) && start > have {
		start = min(start, boundOf(r.Service, f.ID).trim)
	}
	if (r.FromKafka() || isHandlerTopic(f.Topic)) && start > have && !f.trimming {
		f.trimming = true
		r.Data.Trim(nil, f.ID, start, func(wire.Offset, error) { r.post(func() { f.trimming = false }) }) // the next fetch tries again
	}
}

func (f fetched) advance() {
	f.position, f.End, f.intactFrom = f.next, f.next.end, max(f.intactFrom, f.thinnedTo)
	f.Drained = f.overlap == nil && (f.End == f.final || mem.Mutant("mirror promoted before it has drained"))
	f.noteContact()
}

func (f fetched) noteContact() {
	if f.Error, f.current = "", f.End >= f.SourceEnd; f.current {
		f.syncedAt = max(f.syncedAt, f.sent)
	}
}
