package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	LocateEvery   = 10 * time.Second                 // without errors; a deposed source leader reports none
	overdueAfter  = upstream.FetchWait + time.Second // then another source broker is asked who leads
	AppendTimeout = 10 * time.Second
	maxLocating   = 8
)

// A Fetcher copies the partitions that this broker leads, for one version of a mirror's record.
type Fetcher struct {
	*upstream.Instance
	image  *coord.Image // of the last refresh
	bounds *Bounds

	linked     meta.LinkCache
	partitions []*partition // that this broker leads, by topic name and number
	earlier    []*partition // of the previous fetcher, for their last known lag
	awake      []*partition // all that do not rest, and those that have begun to since the last pull
	sessions   map[upstream.Route]*session
	unused     map[upstream.Route]bool // since a merge, so the source may have closed their connections
	fetching   map[upstream.Route]*flight
	routes     map[upstream.Route][]*partition // divides awake
	limit      *mem.Bucket                     // this broker's share of the rate; nil: none
	share      int64
	wake       mem.Timer
	locating   int             // requests in flight
	locatedAt  time.Duration   // when one last began or ended
	unlocated  map[string]bool // topics that the next one includes, even if they rest
	locateAll  bool            // the leaders of resting partitions are in doubt
	checkedAt  time.Duration   // when checkLeaders last began
	placed     map[string]int  // by address, the turn among its routes for a new partition
	skipped    int64           // offsets in the gaps that this broker has stored
	gap        string          // see meta.FirstGap
	confirming bool
}

// New returns one that has no partitions until Refresh.
func New(in *upstream.Instance, bounds *Bounds) *Fetcher {
	r := &Fetcher{Instance: in, bounds: bounds, fetching: map[upstream.Route]*flight{}, locatedAt: -LocateEvery}
	r.sessions, r.unused = map[upstream.Route]*session{}, map[upstream.Route]bool{}
	r.unlocated, r.placed = map[string]bool{}, map[string]int{}
	r.wake.F = func() { in.Post(r.pull) }
	return r
}

// Succeed takes over the figures of the previous version's fetcher.
func (r *Fetcher) Succeed(previous *Fetcher) {
	r.earlier, r.Received, r.skipped = previous.partitions, previous.Received, previous.skipped
}

// Refresh follows a change of the metadata.
func (r *Fetcher) Refresh(image *coord.Image) {
	r.image = image
	old := r.linked
	changed := r.linked.Update(r.image, r.Name).Version != old.Version || old.Seen == nil
	if changed {
		r.assign(r.linked.Changed)
	}
	if r.FromKafka() && (changed || old.Seen.TableVersion(meta.GapsTable) != r.image.TableVersion(meta.GapsTable)) {
		r.gap = meta.FirstGap(r.image, r.Name, nil)
	}
}

// splitByTopic divides partitions, which are in the order of their topics.
func splitByTopic(partitions []*partition, topic string) (before, of, after []*partition) {
	from, _ := slices.BinarySearchFunc(partitions, topic, func(p *partition, name string) int { return cmp.Compare(p.Topic, name) })
	to := from
	for to < len(partitions) && partitions[to].Topic == topic {
		to++
	}
	return partitions[:from], partitions[from:to], partitions[to:]
}

// assign finds the partitions that this broker leads in some topics, which are in order.
func (r *Fetcher) assign(topics []string) {
	var next []*partition
	rest := r.partitions
	for _, name := range topics {
		before, old, after := splitByTopic(rest, name)
		next, rest = append(next, before...), after
		for _, p := range old {
			p.retired = true
		}
		if i, linked := meta.SearchLinks(r.linked.Links, name); linked {
			_, earlier, _ := splitByTopic(r.earlier, name)
			led, added := ledBy(r.linked.Links[i], r.Node, earlier, old)
			next, r.awake = append(next, led...), append(r.awake, added...)
		}
		for _, p := range old {
			if p.retired || nextFence(r.image, p.ID, p.sourceMeta) != (fence{}) {
				r.rouse(p)
			}
		}
	}
	r.earlier, r.partitions, r.PartitionCount = nil, append(next, rest...), r.linked.Partitions
	r.awake = slices.DeleteFunc(r.awake, func(p *partition) bool { return p.retired })
	r.routes = map[upstream.Route][]*partition{} // until the next pull
	if share := max(r.Rate*int64(len(r.partitions))/int64(max(r.PartitionCount, 1)), 1); r.Rate > 0 && share != r.share {
		// Bytes are paid for when they arrive, so the bucket must hold what accrues during
		// a fetch. It starts empty, or every change of leaders would grant a burst.
		r.share, r.limit = share, mem.NewBucket(share, share)
		r.limit.Take(r.Now(), share)
	}
}

// ledBy returns the partitions that node leads. It keeps those of old whose epoch lasts, and adds the
// others. A new fetcher has earlier in place of old.
func ledBy(l meta.Link, node wire.NodeID, earlier, old []*partition) (led, added []*partition) {
	known := map[wire.PartitionID]*partition{}
	for _, p := range slices.Concat(earlier, old) {
		known[p.ID] = p
	}
	for n, state := range l.Topic.States {
		if state.Leader != node {
			continue
		}
		p := &partition{MirrorPartition: l.UnknownProgress(n), epoch: state.LeaderEpoch, listed: true}
		was := known[p.ID]
		if was != nil && was.epoch == p.epoch && len(earlier) == 0 {
			was.retired, led = false, append(led, was)
			continue
		}
		if was != nil {
			p.SourceEnd, p.syncedAt = was.SourceEnd, was.lastSynced()
		}
		if n < len(l.Starts) {
			p.sourceStart = l.Starts[n]
		}
		led, added = append(led, p), append(added, p)
	}
	return led, added
}

// Tick starts whatever is due.
func (r *Fetcher) Tick() {
	now, lost := r.Now().Mono, false
	for _, p := range r.awake {
		lost = lost || p.addr == "" && !p.Fatal
		switch {
		case !p.due(now):
		case p.replica == nil:
			r.load(p)
		case r.Ended() && !r.Recovers() && !p.Forked && r.Promotes(p.Topic):
			r.fork(p)
		}
	}
	for _, f := range r.fetching {
		r.locateAll = r.locateAll || now-f.sent >= overdueAfter
	}
	lost = lost || r.locateAll
	since := now - r.locatedAt
	free := r.locating == 0 || r.locating < maxLocating && since >= overdueAfter // the broker that was asked may hang too
	if len(r.partitions) > 0 && !r.Ended() && free && (since >= LocateEvery || lost && since >= host.RetryDelay) {
		r.locate()
	}
	if len(r.awake) < len(r.partitions) && now-r.checkedAt >= LocateEvery-overdueAfter {
		r.checkLeaders()
	}
	r.confirmVerdicts()
	r.pull()
}

// locate asks the source who leads the partitions. It leaves to checkLeaders those that have rested since the last call.
func (r *Fetcher) locate() {
	wanted := r.awake
	if r.locateAll {
		wanted = r.partitions
	}
	for _, p := range wanted {
		r.unlocated[p.Topic] = true
	}
	names := slices.Sorted(maps.Keys(r.unlocated))
	r.unlocated, r.locateAll, r.locatedAt = map[string]bool{}, false, r.Now().Mono
	if len(names) == 0 {
		return
	}
	r.locating++
	r.Coroutines.Go(func(co *task.Coro) error {
		topics, err := r.Upstream.Metadata(co, names)
		if err == nil {
			r.routeAll(topics)
		} else {
			for _, name := range names {
				r.unlocated[name] = true
			}
			for _, p := range r.awake {
				if p.addr == "" {
					r.fail(p, err)
				}
			}
		}
		r.abandonDeposed()
		r.pull()
		return nil
	}, func(error) { r.locating, r.locatedAt = r.locating-1, r.Now().Mono })
}

// checkLeaders finds out, without naming a topic, whether partitions may rest on a deposed leader.
func (r *Fetcher) checkLeaders() {
	r.checkedAt = r.Now().Mono
	r.Coroutines.Go(func(co *task.Coro) error {
		var resp wire.MetadataResponse
		r.Upstream.NextBroker++ // as in metadata
		err := r.Upstream.Ask(co, new(wire.MetadataRequest), &resp)
		if err == nil {
			r.Upstream.Brokers = resp.Nodes
			co.Sleep(overdueAfter) // each session gets a newer response
		}
		r.locateAll = r.locateAll || err != nil || !r.leadersKnow(resp.Index)
		return nil
	}, func(error) {})
}

func (r *Fetcher) routeAll(topics []wire.TopicMeta) {
	routed := 0
	for _, t := range topics {
		_, partitions, _ := splitByTopic(r.partitions, t.Name)
		routed += len(partitions)
		for _, p := range partitions {
			isNew := p.sourceMeta.ID == 0
			r.route(p, t)
			if !isNew {
				continue
			}
			next := r.sessions[upstream.Route{Addr: p.addr, Number: r.placed[p.addr] % connectionsPerBroker}]
			if next != nil && next.merged { // the first fetch would end it
				r.placed[p.addr]++
			}
			p.routeNumber = r.placed[p.addr] % connectionsPerBroker
			r.placed[p.addr]++
		}
	}
	if 2*routed >= len(r.partitions) { // it may wake all
		r.divide()
	}
}

func (r *Fetcher) route(p *partition, t wire.TopicMeta) {
	addr, epoch := p.addr, p.sourceEpoch
	switch p.addr = ""; {
	case t.Code == wire.CodeOK && t.ID != p.SourceTopic:
		r.fail(p, upstream.ErrRecreated)
	case t.Code == wire.CodeUnknownTopic, t.Code == wire.CodeOK && int(p.ID.Partition) >= len(t.Partitions):
		r.fail(p, upstream.ErrSourceGone)
	case t.Code != wire.CodeOK:
		r.fail(p, fmt.Errorf("source: %w", t.Code))
	default:
		leader := t.Partitions[p.ID.Partition]
		p.sourceMeta = t
		if p.addr, p.sourceEpoch = r.Upstream.Addr(leader.Leader), leader.Epoch; p.addr == "" {
			r.fail(p, errors.New("the source partition has no leader"))
		}
		if p.restsIn != nil && (p.addr != addr || p.sourceEpoch != epoch || nextFence(r.image, p.ID, t) != fence{}) {
			r.rouse(p)
		}
	}
}

func (r *Fetcher) copies(p *partition) bool { return r.Pulls() && r.FailureOf(p.ID) == nil }
