package repl

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Maintain calls work as the owner of the log, to roll or swap segments; it must
// not append or truncate. Then done gets its error, or why it did not run. Both
// may run before Maintain returns. A failed fsync fails the directory.
func (p *Partition) Maintain(work func(*storage.Log, mem.Now) error, done func(error)) {
	accepted := p.withLog(func(now mem.Now, err error) {
		defer func() { done(err) }()
		if err != nil {
			return
		}
		base := p.log.View().ActiveBase()
		err = p.aside("maintenance", func() error { return work(p.log, now) })
		if errors.Is(err, storage.ErrInterrupted) {
			p.goOffline(err)
		} else if errors.Is(err, storage.ErrSync) || errors.Is(err, storage.ErrBroken) {
			p.dir.fail(fmt.Errorf("maintenance of %s %d: %w", p.topic, p.id.Partition, err))
		}
		if p.log.View().ActiveBase() != base {
			p.tellRolled()
			p.changed.Store(true)
		}
	})
	if !accepted {
		done(errNotLeader)
	}
}

// restarting is the role of an elected leader whose log is being restarted.
var restarting = &Assignment{Leader: wire.NoNode, LeaderEpoch: wire.NoEpoch}

// continuesArchive reports whether the log continues what tiered storage holds.
// If not, as after an election that lost records, it schedules a restart at the
// archive's end: those offsets must not be assigned again.
func (p *Partition) continuesArchive() bool {
	if p.leading || p.set.config.Archived == nil {
		return true
	}
	end, epoch := p.set.config.Archived(p.id)
	v := p.log.View()
	if v.Start() >= end || v.End() >= end && (epoch == wire.NoEpoch || v.EpochBefore(end) == epoch) {
		return true
	}
	if p.role != restarting || p.job.waiting == nil {
		p.unfollow()
		p.role, p.replicated = restarting, true
		p.job.waiting = &logEdit{work: func() error { return p.dir.dir.RestartLog(p.log, end, nil) }, done: func() {
			if v.End() > end {
				p.emit(Event{Kind: LogTruncated, From: end, To: v.End()})
			}
		}}
	}
	return false
}

// Evict moves the local log start up to before, as retention does, because tiered
// storage has the records below. It does nothing unless the replica leads in epoch.
// done is called in any case.
func (p *Partition) Evict(epoch wire.Epoch, before wire.Offset, done func()) {
	p.Maintain(func(*storage.Log, mem.Now) error {
		if p.leading && p.leader.epoch == epoch {
			p.trimLog(min(before, p.offsets.stable, p.leader.flush.flushed))
		}
		return nil
	}, func(error) { done() })
}
