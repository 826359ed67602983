package mirror

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	retryDelay    = 500 * time.Millisecond
	locateEvery   = 10 * time.Second        // without errors; a deposed source leader reports none
	overdueAfter  = fetchWait + time.Second // then another source broker is asked who leads
	appendTimeout = 10 * time.Second
	maxLocating   = 8
)

// An instance is one version of a mirror's record and its connections to the source: what a
// runner shares with its rounds. A dry run has one of its own.
type instance struct {
	*Service
	record
	source  *remote
	stopped bool
	total   int // partitions of the mirror
	manager manager
}

func newInstance(s *Service, rec record) instance {
	return instance{Service: s, record: rec, source: newRemote(s, rec)}
}

func (in *instance) close() {
	in.stopped = true
	in.source.close()
}

// A runner does this broker's work for one version of a mirror's record.
type runner struct {
	instance

	linked     linkCache
	partitions []*partition // that this broker leads, by topic name and number
	earlier    []*partition // of the previous runner, for their last known lag
	awake      []*partition // all that do not rest, and those that have begun to since the last pull
	sessions   map[route]*session
	unused     map[route]bool // since a merge, so the source may have closed their connections
	fetching   map[route]*flight
	routes     map[route][]*partition // divides awake
	limit      *mem.Bucket            // this broker's share of the rate; nil: none
	share      int64
	wake       mem.Timer
	locating   int           // requests in flight
	locatedAt  time.Duration // when one last began or ended
	located    bool          // all fetches since the last one have continued a session
	received   int64         // bytes
	skipped    int64         // offsets in the gaps that this broker has stored
	gap        string        // see firstGap
	confirming bool
	trouble    trouble
}

func newRunner(s *Service, rec record, previous *runner) *runner {
	r := &runner{instance: newInstance(s, rec), fetching: map[route]*flight{}, locatedAt: -locateEvery}
	r.sessions, r.unused = map[route]*session{}, map[route]bool{}
	r.wake.F = func() { s.post(r.pull) }
	if previous != nil {
		r.earlier, r.received, r.skipped = previous.partitions, previous.received, previous.skipped
	}
	return r
}

// refresh follows a change of the metadata.
func (r *runner) refresh() {
	old := r.linked
	changed := r.linked.update(r.image, r.Name).version != old.version || old.seen == nil
	if changed || old.seen.Level() != r.image.Level() { // a resting partition may now need a fence
		r.assign()
	}
	if r.FromKafka() && (changed || old.seen.TableVersion(gapsTable) != r.image.TableVersion(gapsTable)) {
		r.gap = firstGap(r.image, r.Name, nil)
	}
}

// assign finds the partitions that this broker leads.
func (r *runner) assign() {
	for _, s := range r.sessions {
		r.endSession(s)
	}
	old := map[wire.PartitionID]*partition{}
	for _, p := range slices.Concat(r.earlier, r.partitions) {
		old[p.ID] = p
	}
	r.partitions, r.total = nil, 0
	for _, l := range r.linked.links {
		r.total += len(l.topic.States)
		for n, state := range l.topic.States {
			if state.Leader != r.Node {
				continue
			}
			p := &partition{MirrorPartition: l.unknownProgress(n), epoch: state.LeaderEpoch}
			if n < len(l.starts) {
				p.sourceStart = l.starts[n]
			}
			if was := old[p.ID]; was != nil && was.epoch == p.epoch && r.earlier == nil {
				p = was
			} else if was != nil {
				p.SourceEnd, p.syncedAt = was.SourceEnd, was.lastSynced()
			}
			p.listed = true
			r.partitions = append(r.partitions, p)
		}
	}
	r.earlier, r.awake, r.routes = nil, slices.Clone(r.partitions), map[route][]*partition{}
	r.divide()
	if share := max(r.Rate*int64(len(r.partitions))/int64(max(r.total, 1)), 1); r.Rate > 0 && share != r.share {
		// Bytes are paid for when they arrive, so the bucket must hold what accrues during
		// a fetch. It starts empty, or every change of leaders would grant a burst.
		r.share, r.limit = share, mem.NewBucket(share, share)
		r.limit.Take(r.Now(), share)
	}
}

func (r *runner) tick() {
	now, lost := r.Now().Mono, false
	for _, p := range r.awake {
		lost = lost || p.addr == "" && !p.Fatal
		switch {
		case !p.due(now):
		case p.replica == nil:
			r.load(p)
		case r.forks() && !r.lands() && !p.Forked && r.promotes(p.Topic):
			r.fork(p)
		}
	}
	for _, f := range r.fetching {
		lost = lost || now-f.sent >= overdueAfter
	}
	since := now - r.locatedAt
	free := r.locating == 0 || r.locating < maxLocating && since >= overdueAfter // the broker that was asked may hang too
	if len(r.partitions) > 0 && !r.forks() && free && (since >= locateEvery || lost && since >= retryDelay) {
		r.located = r.located && !lost
		r.locate()
	}
	r.confirmVerdicts()
	r.pull()
	if r.Controller() == r.Node {
		r.manage()
	}
}

var errSourceGone = errors.New("the source does not have this partition; the copy is kept")

// locate asks the source who leads the partitions.
func (r *runner) locate() {
	r.locating, r.locatedAt = r.locating+1, r.Now().Mono
	r.coroutines.Go(func(co *task.Coro) error {
		if r.located && r.sameLeaders(co) {
			return nil
		}
		var names []string
		for _, p := range r.partitions {
			names = append(names, p.Topic)
		}
		r.located = true
		topics, err := r.source.metadata(co, slices.Compact(names))
		r.located = r.located && err == nil
		byName := map[string]wire.TopicMeta{}
		for _, t := range topics {
			byName[t.Name] = t
		}
		for _, p := range r.partitions {
			if t, asked := byName[p.Topic]; asked && err == nil {
				r.route(p, t)
			} else if err != nil && p.addr == "" {
				r.fail(p, err)
			}
		}
		r.divide()
		r.abandonDeposed()
		r.pull()
		return nil
	}, func(error) { r.locating, r.locatedAt = r.locating-1, r.Now().Mono })
}

// sameLeaders finds out without naming a topic.
func (r *runner) sameLeaders(co *task.Coro) bool {
	var resp wire.MetadataResponse
	r.source.next++ // as in metadata
	return r.source.ask(co, new(wire.MetadataRequest), &resp) == nil && r.leadersKnow(resp.Index)
}

func (r *runner) route(p *partition, t wire.TopicMeta) {
	addr, epoch := p.addr, p.sourceEpoch
	switch p.addr = ""; {
	case t.Code == wire.CodeOK && t.ID != p.SourceTopic:
		r.fail(p, errRecreated)
	case t.Code == wire.CodeUnknownTopic, t.Code == wire.CodeOK && int(p.ID.Partition) >= len(t.Partitions):
		r.fail(p, errSourceGone)
	case t.Code != wire.CodeOK:
		r.fail(p, fmt.Errorf("source: %w", t.Code))
	default:
		leader := t.Partitions[p.ID.Partition]
		p.sourceMeta = t
		if p.addr, p.sourceEpoch = r.source.addr(leader.Leader), leader.Epoch; p.addr == "" {
			r.fail(p, errors.New("the source partition has no leader"))
		}
		if p.restsIn != nil && (p.addr != addr || p.sourceEpoch != epoch || nextFence(r.image, p.ID, t) != fence{}) {
			r.rouse(p)
		}
	}
}
