package tier

import (
	"sync"
)

// A scanLine lets one archiver at a time go through all objects of its partition, as each does in a new
// leader epoch. So a failover leaves the other workers to the uploads. A turn lasts for one run of the
// archiver's task. The zero value is ready, and it is safe for concurrent use.
type scanLine struct {
	mu      sync.Mutex
	waiting []*archiver // each at most once; the first has the turn
}

func (l *scanLine) join(a *archiver) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting = append(l.waiting, a)
	if len(l.waiting) == 1 {
		a.task.Wake()
	}
}

func (l *scanLine) isFirst(a *archiver) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) > 0 && l.waiting[0] == a
}

// advance ends the current turn.
func (l *scanLine) advance() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting[0] = nil
	l.waiting = l.waiting[1:]
	if len(l.waiting) > 0 {
		l.waiting[0].task.Wake()
	}
}

// mayScan reports whether this run has the turn. If not, the task is woken for it.
func (a *archiver) mayScan() bool {
	if !a.hasTurn && !a.awaitsTurn {
		a.awaitsTurn = true
		a.scans.join(a)
	}
	return a.hasTurn
}
