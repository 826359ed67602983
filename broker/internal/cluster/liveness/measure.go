package liveness

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// hungAfter, with the failure timeout, is how long a disk may stall while those of the
// other brokers work.
const hungAfter = 2 * time.Second

// stallAftermath is how long after a stall the demotion for it may still be on its way.
const stallAftermath = 3 * time.Second

// meters holds what a broker measures on itself. Its sessions hold the rest.
type meters struct {
	now, tickedAt  time.Duration // of the last measurement, and of the last tick
	pause          series        // by how much ticks were late
	flush, busy    series        // see repl.Set.TakeDiskDelays
	sent, received rate          // bytes of replication

	diskWait time.Duration   // the age of the oldest running disk operation
	stalls   []peer.DirStall // replaced as a whole
	hung     []wire.UUID     // likewise

	sharedUntil time.Duration               // until when a stall counts as shared with another broker
	atRiskUntil map[wire.UUID]time.Duration // by directory; see leadersAtRisk
	led         int                         // the most partitions that this broker has led since no disk was hung
}

// A rate is the growth of a total per second, over a series or over its last part, whichever is higher.
// Bytes are counted by whole responses, and one response can fill a narrow link for longer than a part.
type rate struct {
	totals    [parts * partSlots]int64
	times     [parts * partSlots]time.Duration
	oldest    int
	perSecond int64
}

func (r *rate) advance(total int64, now time.Duration) {
	since := func(i int) int64 { return (total - r.totals[i]) * 1000 / max((now-r.times[i]).Milliseconds(), 1) }
	i, slots := r.oldest, len(r.totals)
	r.perSecond = max(since(i), since((i+slots-partSlots)%slots))
	r.totals[i], r.times[i], r.oldest = total, now, (i+1)%slots
}

// tick returns how many ticks were missed before this one.
func (m *meters) tick(now time.Duration) (missed int) {
	late := m.lateness(now)
	m.pause.add(late)
	m.tickedAt = now
	return int(late / TickInterval)
}

func (m *meters) lateness(now time.Duration) time.Duration {
	if m.tickedAt == 0 {
		return 0
	}
	return max(now-m.tickedAt-TickInterval, 1)
}

// Measure takes the delays of this broker's replicas and disks. Call it every HeartbeatInterval.
func (d *Detector) Measure(set *repl.Set, dirs []*storage.Dir, now mem.Now) {
	image, v := d.metadata.Image(), &d.view
	d.mu.Lock()
	defer d.mu.Unlock()
	m := &v.meters
	var stalls []peer.DirStall
	m.now, m.diskWait = now.Mono, 0
	for _, dir := range dirs {
		if dir.Failed() != nil {
			continue
		}
		flush, busy, stalled := set.TakeDiskDelays(dir, now)
		m.flush.add(flush)
		m.diskWait = max(m.diskWait, busy)
		if stalled >= hungAfter {
			stalls = append(stalls, peer.DirStall{ID: dir.ID(), Micros: micros(stalled)})
		}
		set.SetStalled(dir, v.leadersAtRisk(dir.ID(), stalled))
	}
	v.noteLeaders(image)
	v.noteStalls(stalls)
	m.pause.add(m.lateness(now.Mono)) // after a pause, this may run before the tick
	m.busy.add(max(m.diskWait, 1))
	for _, s := range []*series{&m.pause, &m.flush, &m.busy} {
		s.advance(now.Mono)
	}
	stats := set.ReplicationStats()
	m.sent.advance(stats.BytesOut, now.Mono)
	m.received.advance(stats.BytesIn, now.Mono)

	for _, s := range v.sessions {
		s.inUse = d.peers.TakeTrouble(s.Node, peernet.Service, TickInterval) || set.ReplicatesWith(s.Node)
		inSync, outside := set.TakeFollowerDelays(s.Node)
		s.copying.add(inSync)
		if outside > 0 && v.countsOutsideISR(s, outside, image) {
			s.copying.add(outside)
		}
		s.copying.advance(now.Mono)
		s.roundTrip.advance(now.Mono)
	}
}

// countsOutsideISR reports whether a follower's delay outside the ISR says anything about speed. It does
// if either end is known to be slow, or is kept out for missed heartbeats while the copying goes on,
// as under packet loss. Any other follower is just catching up.
func (v *view) countsOutsideISR(follower *session, delay time.Duration, r roles) bool {
	m := r.Demotion(follower.Node)
	keptOut := follower.Fenced || len(m.Peers) > 0
	return m.Slow || r.Demotion(v.self).Slow || keptOut && delay < partSlots*HeartbeatInterval
}

// leadersAtRisk notes for how long a directory has stalled, and reports whether its leaders may be
// deposed for that. It begins a failure timeout before the disk counts as hung, in which the followers
// copy what was acknowledged. A planned transfer would not do: the disk may hold the metadata, and
// the leader would never learn of it.
func (v *view) leadersAtRisk(dir wire.UUID, stalled time.Duration) bool {
	m := &v.meters
	if v.comparesDelays && stalled >= hungAfter {
		if m.atRiskUntil == nil {
			m.atRiskUntil = map[wire.UUID]time.Duration{}
		}
		m.atRiskUntil[dir] = m.now + stallAftermath
	}
	return m.now < m.atRiskUntil[dir]
}

// noteStalls decides which stalled directories are hung. A stall must be seen twice, since
// the first sight may follow a pause of the process. While another broker's disk is late too,
// the cause is probably a shared one, and moving leaders would not help. An idle disk counts as
// working, because a blocked append leaves the followers nothing to write.
func (v *view) noteStalls(stalls []peer.DirStall) {
	m := &v.meters
	limit := elapsed(v.timeout) + hungAfter
	shared := slices.ContainsFunc(v.sessions, func(s *session) bool {
		return s.Node != v.self && s.serving() && len(s.report.Unwritable) == 0 && duration(s.report.DiskWaitMicros) >= limit/3
	})
	if shared {
		m.sharedUntil = m.now + limit/3 // disks do not all resume at the same moment
	}
	var hung []wire.UUID
	for _, stall := range stalls {
		before := stallOf(m.stalls, stall.ID)
		grows := before > 0 && duration(stall.Micros) > before // the age of an append may come from a cache
		fresh := v.comparesDelays && m.now >= m.sharedUntil && duration(stall.Micros) >= limit && grows
		if fresh && !mem.Mutant("hung disk kept") || slices.Contains(m.hung, stall.ID) {
			hung = append(hung, stall.ID)
		}
	}
	m.stalls, m.hung = stalls, hung
}

func stallOf(stalls []peer.DirStall, dir wire.UUID) time.Duration {
	if i := slices.IndexFunc(stalls, func(s peer.DirStall) bool { return s.ID == dir }); i >= 0 {
		return duration(stalls[i].Micros)
	}
	return 0
}

// Hung reports whether one of this broker's directories has stalled while other brokers' disks work.
func (d *Detector) Hung(dir wire.UUID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Contains(d.view.meters.hung, dir)
}

// Replaced reports whether other brokers have taken over from a hung disk of this one, and
// whether that disk keeps it from receiving the metadata which says so.
func (d *Detector) Replaced() (replaced, uninformed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.view.replaced(d.metadata.Image())
}

func (v *view) replaced(r roles) (replaced, uninformed bool) {
	dirs := r.Demotion(v.self).Dirs
	demoted := slices.ContainsFunc(v.meters.hung, func(dir wire.UUID) bool { return slices.Contains(dirs, dir) })
	uninformed = v.metadataHung() && v.behind()
	return uninformed || demoted && r.Load(v.self).Leaders < v.meters.led, uninformed
}

func (v *view) noteLeaders(r roles) {
	m := &v.meters
	if len(m.hung) == 0 {
		m.led = 0
	}
	m.led = max(m.led, r.Load(v.self).Leaders)
}

// metadataHung reports whether this broker cannot write its metadata log.
func (v *view) metadataHung() bool {
	s := v.session(v.self)
	return s != nil && len(s.Dirs) > 0 && slices.Contains(v.meters.hung, s.Dirs[0].ID)
}

// Delays returns this broker's measurements, for a heartbeat response. It omits the resting links.
func (d *Detector) Delays() peer.DelayReport {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := &d.view.meters
	r := peer.DelayReport{
		Pause: m.pause.summary, Flush: m.flush.summary, Busy: m.busy.summary,
		Sent: m.sent.perSecond, Received: m.received.perSecond, Bandwidth: d.view.trial.result(m.now),
	}
	for _, s := range d.view.sessions {
		if s.Node != d.view.self && s.unneeded < restTicks {
			r.Peers = append(r.Peers, peer.PeerDelay{
				Node: s.Node, DistanceMicros: micros(s.distance.longest()), RoundTrip: s.roundTrip.summary, Copy: s.copying.summary,
			})
		}
	}
	return r
}

func elapsed(ticks int) time.Duration { return time.Duration(ticks) * TickInterval }
