package repl

import (
	"sync/atomic"

	"github.com/teralog/teralog/repl/internal/repair"
	"github.com/teralog/teralog/wire"
)

// A Continuation says how a new leader restarts its log at the end of tiered storage.
type Continuation struct {
	Epoch     wire.Epoch  // the leader epoch for which it holds
	End       wire.Offset // as SetConfig.Archived returns it
	Producers []byte      // the state at End; see storage.Dir.RestartLog
	Shared    wire.Offset // the store has the local records below it; the others go to quarantine
}

// An archiveWait passes a Continuation to the event loop. Any goroutine may use it.
type archiveWait struct {
	blocked atomic.Pointer[Assignment] // that waits for one, or nil
	ready   atomic.Pointer[Continuation]
}

// AwaitsArchive reports whether the replica cannot begin to lead in epoch until
// ContinueArchive is called. Its log does not change meanwhile.
func (p *Partition) AwaitsArchive(epoch wire.Epoch) bool {
	a := p.role.archive.blocked.Load()
	return a != nil && a.LeaderEpoch == epoch && a == p.role.newest.Load()
}

// ContinueArchive ends the wait, unless c is out of date.
func (p *Partition) ContinueArchive(c Continuation) {
	p.role.archive.ready.Store(&c)
	p.loop.Poll()
}

// ensureContinuesArchive reports whether the log continues what tiered storage holds.
// If not, as after an election that lost records, it schedules a restart at the
// archive's end: those offsets must not be assigned again.
func (p *Partition) ensureContinuesArchive(a *Assignment) bool {
	if p.role.leading || p.set.config.Archived == nil {
		return true
	}
	end, epoch := p.set.config.Archived(p.name.ID)
	v, wait := p.log.view(), &p.role.archive
	if v.Start() >= end || v.End() >= end && (epoch == wire.NoEpoch || v.EpochBefore(end) == epoch) {
		wait.blocked.Store(nil)
		wait.ready.Store(nil)
		return true
	}
	if p.role.current == restarting && p.log.editor.Scheduled() {
		return false
	}
	p.follower.stop()
	p.setRole(restarting)
	c := wait.ready.Load()
	if !p.set.config.AwaitArchive {
		c = &Continuation{Epoch: a.LeaderEpoch, End: end}
	}
	if c == nil || c.Epoch != a.LeaderEpoch || c.End != end {
		wait.blocked.Store(a)
		return false
	}
	wait.blocked.Store(nil)
	restart := func() error { return p.dir.storage.RestartLog(p.log.storage, end, c.Producers) }
	p.log.editor.Schedule(repair.Edit{
		Work: p.log.quarantineFirst(c.Shared, c.Epoch, restart),
		Done: func() {
			if v.End() > end {
				p.publisher.emitInEpoch(Event{Kind: LogTruncated, From: end, To: v.End()})
			}
		},
	})
	return false
}
