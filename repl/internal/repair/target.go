package repair

import (
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
)

// A Loop is the event loop that owns a log.
type Loop interface {
	// Post runs f in the loop, or returns false if it is closed. Any goroutine may call it.
	Post(f func(mem.Now)) bool
	// Err returns why the partition is offline, or nil. It is called in the loop.
	Err() error
	// Abort takes the partition offline. It is called in the loop.
	Abort(why error)
}

// A Publisher shows a log to other goroutines.
type Publisher interface {
	fetch.Publisher
	// ReportRepaired reports restored records. It is called in the loop.
	ReportRepaired(storage.CorruptRange)
}

// A Target is the log to work on. Its fields never change.
type Target struct {
	Name        sched.Name
	Log         *storage.Log
	Disk        *disk.Monitor
	Checkpoints *checkpoint.Log
	Guard       *sched.Guard
	Loop        Loop
	Publisher   Publisher
}
