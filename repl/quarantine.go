package repl

import (
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// quarantineFirst returns an edit that copies the records from an offset on into quarantine,
// and then runs work. Without space for the copy it fails, and the log stays as it is.
func (l *localLog) quarantineFirst(from wire.Offset, epoch wire.Epoch, work func() error) func() error {
	return func() error {
		v := l.storage.View()
		from := max(from, v.Start())
		if from >= v.End() || mem.Mutant("lost records not quarantined") {
			return work()
		}
		if err := l.dir.storage.QuarantineTail(v, from); err != nil {
			l.events.emit(Event{Kind: ReplicaFailed, Epoch: epoch, From: from, Err: err})
			return err
		}
		l.events.emit(Event{Kind: LogQuarantined, Epoch: epoch, From: from, To: v.End()})
		return work()
	}
}
