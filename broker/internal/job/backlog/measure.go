package backlog

import (
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// diskTimeout is how long a round waits for a directory before it estimates.
const diskTimeout = 500 * time.Millisecond

// A measurement is a group's backlog in a partition that this broker leads.
type measurement struct {
	peer.BacklogSize
	of      logState
	first   wire.Offset // no record that the group can read lies between its offset and this
	settled bool        // the same state would give the same result
}

// A logState is what a measurement depends on.
type logState struct {
	epoch                      wire.Epoch
	offset, start, stable, end wire.Offset
	bytes                      int64
	window                     peer.BacklogWindow
}

// A probe is a measurement that is due.
type probe struct {
	id     wire.PartitionID
	view   *repl.View
	result *measurement
	of     logState
	from   wire.Offset
	binds  bool // the group holds producers up, so a look into the store is worth a download
}

// measure brings the local measurements up to date.
func (w *watcher) measure(co *task.Coro, led []replica, limit int64) {
	var dirs []*storage.Dir
	due := map[*storage.Dir][]probe{}
	for _, r := range led {
		v := w.s.Data.View(r.Partition)
		for _, g := range w.groups {
			at := &g.partitions[r.n]
			state := logState{v.Epoch, at.offset, v.Start, v.Stable, v.End, v.Log.Bytes(), at.window}
			if at.local.settled && at.local.of == state || v.Err != nil {
				continue
			}
			from := max(at.offset, v.Start)
			if at.local.of.epoch == v.Epoch && at.local.of.offset <= at.offset {
				from = max(from, at.local.first)
			}
			if due[r.Dir()] == nil {
				dirs = append(dirs, r.Dir())
			}
			due[r.Dir()] = append(due[r.Dir()], probe{r.ID(), v, &at.local, state, from, limit > 0 && g.bytes >= limit/2})
		}
	}
	for _, dir := range dirs {
		w.s.measureDir(co, dir, due[dir])
	}
}

// measureDir reads on the directory's own workers, so that a hung disk stops no round.
func (s *Service) measureDir(co *task.Coro, dir *storage.Dir, probes []probe) {
	results, err := task.AwaitWithin(co, diskTimeout, errNoResponse, func(done func([]measurement, error)) {
		job := func() {
			results := make([]measurement, len(probes))
			for i, p := range probes {
				results[i] = s.measureOne(p, true)
			}
			done(results, nil)
		}
		if !s.Data.IO(dir).Submit(job, func() { done(nil, dataplane.ErrPanic) }) {
			done(nil, wire.CodeBusy)
		}
	})
	for i, p := range probes {
		if err == nil {
			*p.result = results[i]
		} else {
			*p.result = s.measureOne(p, false)
		}
	}
}

// measureOne counts the unfinished records in a share group's window at the average size there.
func (s *Service) measureOne(p probe, mayRead bool) measurement {
	m := s.measureFrom(p, mayRead)
	next := min(p.of.window.Next, p.view.End)
	offsets := int64(next - m.first)
	if offsets <= p.of.window.Unfinished {
		return m
	}
	p.from = next
	beyond := s.measureFrom(p, mayRead)
	finished := int64(float64(max(m.Bytes-beyond.Bytes, 0)) * float64(offsets-p.of.window.Unfinished) / float64(offsets))
	m.Bytes -= finished
	m.Unstable = min(m.Unstable, m.Bytes)
	return m
}

// measureFrom estimates what it may not or cannot read.
func (s *Service) measureFrom(p probe, mayRead bool) measurement {
	v, log := p.view, p.view.Log
	m := measurement{of: p.of, first: s.Data.SkipRemoteGaps(p.id, v, p.from, p.binds && mayRead)}
	from := max(m.first, log.Start())
	m.Known, m.Bytes = true, estimate(log, from)
	if mayRead {
		if first, bytes, err := log.Unread(from, v.Stable); err == nil && from == m.first {
			m.Bytes, m.first, m.settled = bytes, first, first == from
		} else if err == nil {
			m.Bytes = bytes
		}
	}
	if open := log.OpenTxns(); len(open) > 0 {
		first := max(open[0].First, from)
		m.Unstable = estimate(log, first)
		if mayRead {
			if _, bytes, err := log.Unread(first, first); err == nil {
				m.Unstable = bytes
			}
		}
		m.Unstable = min(m.Unstable, m.Bytes)
	}
	if m.first < log.Start() {
		m.Bytes += s.Tier.Backlog(p.id, m.first, log.Start()).Bytes
	}
	return m
}

// estimate returns the local bytes from an offset on, as if a segment's records were of one size.
func estimate(v *storage.View, from wire.Offset) int64 {
	bytes := v.SealedBytes(from, v.End())
	if unread := v.End() - max(from, v.ActiveBase()); unread > 0 {
		active := max(v.Bytes()-v.SealedBytes(0, v.End()), 0)
		bytes += int64(float64(active) * float64(unread) / float64(v.End()-v.ActiveBase()))
	}
	return bytes
}
