package world

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/teralog/teralog/mem"
)

// A World is simulated time. One thread runs its events, and all randomness
// comes from the seed, so equal seeds give equal runs.
type World struct {
	Seed      uint64
	Now       mem.Now
	Hash      uint64         // of everything noted
	Steps     int            // events run
	Trace     io.Writer      // gets every note; may be nil
	Violation string         // the first one
	Seen      map[string]int // how often each rare thing happened

	events schedule
	seq    uint64
	ring   [200]note
	notes  int
	ties   *rand.Rand
	chance map[string]*rand.Rand // a stream per purpose, so that a new draw does not shift the others
}

// New returns a world at time 0.
func New(seed uint64, trace io.Writer) *World {
	w := &World{Seed: seed, Trace: trace, Hash: 0xcbf29ce484222325, Now: mem.Now{Wall: WallBegin},
		Seen: map[string]int{}, chance: map[string]*rand.Rand{}}
	w.ties = w.Rand("tie")
	return w
}

// Count records that something rare happened.
func (w *World) Count(what string) { w.Seen[what]++ }

// A Report is the outcome of a run.
type Report struct {
	Seed      uint64
	Hash      uint64
	Steps     int
	Violation string
	End       time.Duration
	Last      string // the newest lines of the trace, after a violation
	Seen      map[string]int
}

// Report returns the outcome so far.
func (w *World) Report() Report {
	r := Report{Seed: w.Seed, Hash: w.Hash, Steps: w.Steps, Violation: w.Violation, End: w.Now.Mono, Seen: w.Seen}
	if w.Violation != "" {
		r.Last = w.Last()
	}
	return r
}

// Err returns the first line of the violation, or nil.
func (r Report) Err() error {
	if r.Violation == "" {
		return nil
	}
	first, _, _ := strings.Cut(r.Violation, "\n")
	return fmt.Errorf("seed %d: %s", r.Seed, first)
}

// WallBegin is when simulated wall clocks start, ms.
const WallBegin = 1_750_000_000_000

// An event is something that happens at a time.
type event struct {
	at  time.Duration
	tie uint64 // seeded, so that events of one moment come in any order
	seq uint64
	do  func()
}

// A schedule is a heap of events, the next one first.
type schedule []event

func (a *event) before(b *event) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	if a.tie != b.tie {
		return a.tie < b.tie
	}
	return a.seq < b.seq
}

func (s *schedule) push(e event) {
	*s = append(*s, e)
	q, i := *s, len(*s)-1
	for i > 0 && e.before(&q[(i-1)/2]) {
		q[i] = q[(i-1)/2]
		i = (i - 1) / 2
	}
	q[i] = e
}

func (s *schedule) pop() event {
	q := *s
	first, e := q[0], q[len(q)-1]
	q[len(q)-1] = event{}
	q = q[:len(q)-1]
	*s = q
	if len(q) == 0 {
		return first
	}
	i := 0
	for {
		child := 2*i + 1
		if child >= len(q) {
			break
		}
		if child+1 < len(q) && q[child+1].before(&q[child]) {
			child++
		}
		if !q[child].before(&e) {
			break
		}
		q[i] = q[child]
		i = child
	}
	q[i] = e
	return first
}

// After lets do happen in d from now.
func (w *World) After(d time.Duration, do func()) {
	w.seq++
	w.events.push(event{w.Now.Mono + d, w.ties.Uint64(), w.seq, do})
}

// Rand returns the chance of one purpose.
func (w *World) Rand(name string) *rand.Rand {
	r := w.chance[name]
	if r == nil {
		h := w.Seed*0x9E3779B97F4A7C15 + 1
		for _, c := range []byte(name) {
			h = (h ^ uint64(c)) * 0x100000001b3
		}
		r = rand.New(rand.NewPCG(w.Seed, h))
		w.chance[name] = r
	}
	return r
}

// Between draws a duration from low to high.
func (w *World) Between(name string, low, high time.Duration) time.Duration {
	return low + time.Duration(w.Rand(name).Int64N(int64(high-low)+1))
}

// OneIn draws true once in n times.
func (w *World) OneIn(name string, n int) bool { return w.Rand(name).IntN(n) == 0 }

// Run takes events until there is none, the time is until, or something broke.
func (w *World) Run(until time.Duration) {
	for len(w.events) > 0 && w.Violation == "" && w.events[0].at <= until {
		e := w.events.pop()
		w.Now.Mono = e.at
		w.Now.Wall = WallBegin + e.at.Milliseconds()
		w.Steps++
		e.do()
	}
	if w.Violation == "" && w.Now.Mono < until {
		w.Now.Mono = until
		w.Now.Wall = WallBegin + until.Milliseconds()
	}
}

// A note is one line of the trace, put into words only if somebody reads it.
type note struct {
	at    time.Duration
	text  string
	n     [4]int64
	count int // of n that were given
}

func (n note) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%12v  %s", n.at, n.text)
	for _, v := range n.n[:n.count] {
		fmt.Fprintf(&b, " %d", v)
	}
	return b.String()
}

// Note hashes and remembers what happened.
func (w *World) Note(text string, ns ...int64) {
	n := note{at: w.Now.Mono, text: text}
	n.count = copy(n.n[:], ns)
	w.Mix(uint64(n.at))
	for _, c := range []byte(text) {
		w.Hash = (w.Hash ^ uint64(c)) * 0x100000001b3
	}
	for _, v := range n.n {
		w.Mix(uint64(v))
	}
	w.ring[w.notes%len(w.ring)] = n
	w.notes++
	if w.Trace != nil {
		fmt.Fprintln(w.Trace, n)
	}
}

func (w *World) Mix(v uint64) {
	for range 8 {
		w.Hash = (w.Hash ^ v&0xff) * 0x100000001b3
		v >>= 8
	}
}

// Violate notes the first thing that must not be.
func (w *World) Violate(format string, args ...any) {
	if w.Violation == "" {
		w.Violation = fmt.Sprintf(format, args...)
		w.Note("VIOLATION " + w.Violation)
	}
}

// Last returns the newest lines of the trace.
func (w *World) Last() string {
	var b strings.Builder
	for i := max(0, w.notes-len(w.ring)); i < w.notes; i++ {
		fmt.Fprintln(&b, w.ring[i%len(w.ring)])
	}
	return b.String()
}

// A listener is a log handler that puts what a broker says into the trace and
// breaks the run at what no fault excuses: a BUG.
type listener struct {
	w      *World
	prefix string
}

// Logger returns a logger for a simulated broker, whose lines start with prefix.
func (w *World) Logger(prefix string) *slog.Logger { return slog.New(listener{w, prefix}) }

func (l listener) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

func (l listener) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	r.Attrs(func(a slog.Attr) bool {
		if a.Key != "stack" && a.Key != "took" {
			text += " " + a.String()
		}
		return true
	})
	l.w.Note(l.prefix + "log " + text)
	if strings.Contains(text, "BUG") || strings.Contains(text, "panic") {
		stack := ""
		r.Attrs(func(a slog.Attr) bool {
			if a.Key == "stack" {
				stack = "\n" + a.Value.String()
			}
			return true
		})
		l.w.Violate("%s%s", text, stack)
	}
	return nil
}

func (l listener) WithAttrs([]slog.Attr) slog.Handler { return l }
func (l listener) WithGroup(string) slog.Handler      { return l }
