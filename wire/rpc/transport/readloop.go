package transport

import (
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// maxRound is how many connections a loop serves in one round.
	maxRound = 128
	// membersPerLoop is how many connections every loop has before another starts.
	membersPerLoop = 32
	// checkInterval is the time between two checks of a loop. One connection holds up the
	// others for at most stalledChecks+1 of them.
	checkInterval = 10 * time.Millisecond
	stalledChecks = 2
	// idleChecks is how many checks a connection may be quiet before it leaves its loop.
	idleChecks = 25
)

// A Phase is a part of a read loop's round. Every ready connection goes through one
// phase before any begins the next, so that they share appends and writes.
type Phase uint8

// The phases, in order.
const (
	Receive Phase = iota // read once, and handle the requests
	Work                 // do what the handlers deferred
	Send                 // write the responses
)

// A Reader is a connection whose reader role a loop can take.
type Reader interface {
	// Step runs one phase, and returns false to leave the loop. It should not block.
	Step(Phase) (stay bool)
}

// ReadLoops serves many busy connections with up to one goroutine per processor. That
// saves each request a failed read and a wake-up. Loops exist only while they have
// connections. The zero value is ready, and safe for concurrent use.
type ReadLoops struct {
	mu    sync.Mutex
	loops []*readLoop
}

// Serve lends the reader role to a loop, and blocks until it comes back: when Step returns
// false, the socket is idle or closed, or another connection blocks the loop. That can be
// after any phase, so the caller must finish the round. Without a usable loop, Serve
// returns at once.
func (ls *ReadLoops) Serve(s *Socket, r Reader) {
	m := &member{sock: s, reader: r, released: make(chan struct{})}
	if s.Pollable() && ls.join(m) {
		<-m.released
	}
}

// Pollable reports whether a read loop can serve s.
func (s *Socket) Pollable() bool { return s.raw != nil }

func (ls *ReadLoops) join(m *member) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	var best *readLoop
	fewest := 0
	ls.loops = slices.DeleteFunc(ls.loops, func(l *readLoop) bool {
		n, open := l.size()
		if open && (best == nil || n < fewest) {
			best, fewest = l, n
		}
		return !open
	})
	if best == nil || fewest >= membersPerLoop && len(ls.loops) < runtime.GOMAXPROCS(0) {
		var err error
		if best, err = newReadLoop(); err != nil {
			return false
		}
		ls.loops = append(ls.loops, best)
		defer best.start()
	}
	return best.add(m)
}

// A member is one stay of a connection in a loop.
type member struct {
	sock     *Socket
	reader   Reader
	released chan struct{}

	// Guarded by readLoop.mu.
	id     int32
	active bool // it was ready since the last look for idle members
	gone   bool
}

type readLoop struct {
	poller *poller

	mu      sync.Mutex
	members map[int32]*member
	lastID  int32
	current *member // in Step
	waited  int     // checks since that Step began
	checks  int
	closed  bool
}

func newReadLoop() (*readLoop, error) {
	p, err := newPoller()
	return &readLoop{poller: p, members: map[int32]*member{}}, err
}

func (l *readLoop) start() {
	go l.run()
	go func() {
		for l.check() {
			time.Sleep(checkInterval)
		}
	}()
}

func (l *readLoop) size() (members int, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.members), !l.closed
}

func (l *readLoop) add(m *member) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID++
	if l.closed || l.members[l.lastID] != nil || l.poller.add(m.sock, l.lastID) != nil {
		return false
	}
	m.id, m.active, l.members[l.lastID] = l.lastID, true, m
	return true
}

// run ends when the poller is closed. If that fails instead, the members become idle.
func (l *readLoop) run() {
	ids, ready := make([]int32, 0, maxRound), make([]*member, 0, maxRound)
	for {
		ids, err := l.poller.wait(ids)
		if err != nil {
			return
		}
		l.round(ids, ready)
	}
}

// round takes the members with the given ids through all phases. ready is scratch space.
func (l *readLoop) round(ids []int32, ready []*member) {
	l.mu.Lock()
	for _, id := range ids {
		if m := l.members[id]; m != nil {
			m.active, ready = true, append(ready, m)
		}
	}
	for phase := Receive; phase <= Send; phase++ {
		for _, m := range ready {
			if m.gone {
				continue
			}
			l.current, l.waited = m, 0
			l.mu.Unlock()
			stay := m.reader.Step(phase)
			l.mu.Lock()
			if l.current = nil; !stay || l.closed {
				l.releaseLocked(m)
			}
		}
	}
	l.mu.Unlock()
	clear(ready)
}

// check releases idle members, and reports whether the loop goes on. It ends a loop
// that is empty, or in which one member waits, as for a hung disk.
func (l *readLoop) check() (open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checks++
	l.waited++
	l.closed = len(l.members) == 0 || l.current != nil && l.waited > stalledChecks
	if l.closed || l.checks%idleChecks == 0 {
		for _, m := range l.members {
			if m != l.current && (l.closed || !m.active) {
				l.releaseLocked(m)
			}
			m.active = false
		}
	}
	if l.closed {
		l.poller.close()
	}
	return !l.closed
}

func (l *readLoop) releaseLocked(m *member) {
	l.poller.remove(m.sock)
	delete(l.members, m.id)
	m.gone = true
	close(m.released)
}
