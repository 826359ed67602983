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
	accepted := p.log.editor.WithLog(func(now mem.Now, err error) {
		defer func() { done(err) }()
		if err != nil {
			return
		}
		base := p.log.view().ActiveBase()
		err = p.loop.guard.Run("maintenance", func() error { return work(p.log.storage, now) })
		if errors.Is(err, storage.ErrInterrupted) {
			p.goOffline(err)
		} else if errors.Is(err, storage.ErrSync) || errors.Is(err, storage.ErrBroken) {
			p.dir.disk.Fail(fmt.Errorf("maintenance of %v: %w", p.name, err))
		}
		if p.log.view().ActiveBase() != base {
			p.log.reportRoll()
			p.log.checkpoints.MarkChanged()
		}
	})
	if !accepted {
		done(errNotLeader)
	}
}

// Evict moves the local log start up to before, as retention does, because tiered
// storage has the records below. It does nothing unless the replica leads in epoch.
// done is called in any case.
func (p *Partition) Evict(epoch wire.Epoch, before wire.Offset, done func()) {
	p.Maintain(func(*storage.Log, mem.Now) error {
		if p.role.leadsIn(epoch) {
			p.log.trim(min(before, p.log.retentionBound()))
		}
		return nil
	}, func(error) { done() })
}
