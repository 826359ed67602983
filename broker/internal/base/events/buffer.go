package events

import (
	"context"
	"log/slog"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
)

// Capacity is the most events a Buffer keeps.
const Capacity = 1024

const (
	arenaBytes    = 256 << 10 // of all kept events as JSON
	throttleRate  = 1         // events per second of each throttled kind
	throttleBurst = 16
	readBatch     = 64
)

// A Kind describes one type of event.
type Kind struct {
	Name    string
	Level   slog.Level
	Message string // for the log
	// Throttled kinds may occur by the thousand, so only some are kept. The
	// field "suppressed" of the next one counts the others.
	Throttled bool
}

// An Event is one kept event.
type Event struct {
	Seq  uint64 // from 1; only a start after a crash skips numbers
	JSON string // one line, without a line end

	record *slog.Record // nil once logged
}

// A Buffer holds the newest events. Once it is full, the kind that takes most of it gives up its oldest,
// so a frequent kind crowds out no rare one. It is safe for concurrent use, and the zero
// value is empty.
//
// The JSON lives in a circular arena, because long-lived strings scattered
// among short-lived objects would pin heap pages.
type Buffer struct {
	mu           sync.Mutex
	last         uint64 // newest sequence number
	first, added uint64 // the kept events are slot(first) to slot(added-1)
	slots        [Capacity]slot
	arena        []byte
	written      uint64 // bytes ever written to arena
	kinds        map[string]*kindState
	changed      chan struct{} // closed by the next Add; nil without waiters

	subscribers atomic.Int32
	logged      struct {
		sync.Mutex
		seq uint64
	}
}

type slot struct {
	seq    uint64
	record *slog.Record
	at     uint64 // in the arena, before wrapping
	len    int
	kind   *kindState
}

type kindState struct {
	count, suppressed int64
	throttle          *mem.Bucket
	events, bytes     int // kept
}

// Add records an event, shortening long fields. It never waits for a reader.
func (b *Buffer) Add(kind Kind, fields []slog.Attr, now mem.Now) {
	fields = boundFields(fields)
	b.mu.Lock()
	defer b.mu.Unlock()
	k := b.stateOf(kind.Name)
	k.count++
	if kind.Throttled && k.throttle.Wait(now) > 0 {
		k.suppressed++
		return
	}
	k.throttle.Take(now, 1)
	if k.suppressed > 0 {
		fields = append(fields, slog.Int64("suppressed", k.suppressed))
		k.suppressed = 0
	}
	record := slog.NewRecord(time.UnixMilli(now.Wall), kind.Level, kind.Message, 0)
	record.AddAttrs(fields...)
	b.last++
	b.put(Event{b.last, encode(b.last, kind.Name, fields, now.Wall), &record}, k)
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

func (b *Buffer) stateOf(kind string) *kindState {
	if b.kinds == nil {
		b.kinds = map[string]*kindState{}
	}
	if b.kinds[kind] == nil {
		// An empty bucket admits one more on credit.
		b.kinds[kind] = &kindState{throttle: mem.NewBucket(throttleRate, throttleBurst-1)}
	}
	return b.kinds[kind]
}

// put stores e, evicting other events as needed.
func (b *Buffer) put(e Event, kind *kindState) {
	if b.arena == nil {
		b.arena = make([]byte, arenaBytes)
	}
	if b.added-b.first == Capacity {
		b.evict(func(k *kindState) int { return k.events })
	}
	end := b.written + uint64(len(e.JSON))
	for b.first < b.added && end-b.slot(b.first).at > arenaBytes {
		b.evict(func(k *kindState) int { return k.bytes })
	}
	b.write([]byte(e.JSON), b.written)
	*b.slot(b.added) = slot{e.Seq, e.record, b.written, len(e.JSON), kind}
	b.added, b.written = b.added+1, end
	kind.events, kind.bytes = kind.events+1, kind.bytes+len(e.JSON)
}

// evict drops the oldest event of the kind with the greatest share. The events before it close the gap.
func (b *Buffer) evict(share func(*kindState) int) {
	most := 0
	for _, k := range b.kinds {
		most = max(most, share(k))
	}
	n := b.first
	for share(b.slot(n).kind) < most {
		n++
	}
	gone := *b.slot(n)
	gone.kind.events, gone.kind.bytes = gone.kind.events-1, gone.kind.bytes-gone.len
	var line []byte
	for ; n > b.first; n-- {
		s := b.slot(n)
		*s = *b.slot(n - 1)
		line = b.appendJSON(line[:0], s)
		s.at += uint64(gone.len)
		b.write(line, s.at)
	}
	b.first++
}

func (b *Buffer) write(line []byte, at uint64) {
	n := copy(b.arena[at%arenaBytes:], line)
	copy(b.arena, line[n:])
}

func (b *Buffer) slot(n uint64) *slot { return &b.slots[n%Capacity] }

func (b *Buffer) appendJSON(dst []byte, s *slot) []byte {
	tail := b.arena[s.at%arenaBytes:]
	n := min(s.len, len(tail))
	return append(append(dst, tail[:n]...), b.arena[:s.len-n]...)
}

// search returns the position of the oldest kept event after seq, or added.
func (b *Buffer) search(seq uint64) uint64 {
	return b.first + uint64(sort.Search(int(b.added-b.first), func(i int) bool { return b.slot(b.first+uint64(i)).seq > seq }))
}

// After returns up to limit consecutive events after seq, and how many before
// them are lost. If there is none, it returns a channel that the next event
// closes. A seq from the future belongs to another data directory and counts as 0.
func (b *Buffer) After(seq uint64, limit int) (found []Event, lost uint64, wake <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if seq > b.last {
		seq = 0
	}
	at := b.search(seq)
	if at == b.added {
		if b.changed == nil {
			b.changed = make(chan struct{})
		}
		return nil, 0, b.changed
	}
	first := b.slot(at).seq
	for ; at < b.added && len(found) < limit && b.slot(at).seq == first+uint64(len(found)); at++ {
		s := b.slot(at)
		found = append(found, Event{s.seq, string(b.appendJSON(nil, s)), s.record})
	}
	return found, first - seq - 1, nil
}

// Newest returns the newest events that fit maxBytes, one per line, and the last sequence number.
func (b *Buffer) Newest(maxBytes int) (lines []byte, last uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	from := b.added
	for ; from > b.first && b.slot(from-1).len < maxBytes; from-- {
		maxBytes -= b.slot(from-1).len + 1
	}
	for ; from < b.added; from++ {
		lines = append(b.appendJSON(lines, b.slot(from)), '\n')
	}
	return lines, b.last
}

// First returns the sequence number of the oldest kept event, or of the next one.
func (b *Buffer) First() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.first == b.added {
		return b.last + 1
	}
	return b.slot(b.first).seq
}

// Last returns the sequence number of the newest event.
func (b *Buffer) Last() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}

// Count returns how many events of a kind this process has had, kept or not.
func (b *Buffer) Count(kind string) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stateOf(kind).count
}

// Log writes the events not yet logged. The next event closes the returned channel.
func (b *Buffer) Log(log *slog.Logger) <-chan struct{} {
	b.logged.Lock()
	defer b.logged.Unlock()
	for {
		found, lost, wake := b.After(b.logged.seq, readBatch)
		if wake != nil {
			return wake
		}
		if lost > 0 {
			log.Warn("the log fell behind and skipped events", "lost", lost)
		}
		for _, e := range found {
			if ctx := context.Background(); log.Enabled(ctx, e.record.Level) {
				log.Handler().Handle(ctx, *e.record) // there is nowhere to report an error
			}
			b.dropRecord(e.Seq)
			b.logged.seq = e.Seq
		}
	}
}

func (b *Buffer) dropRecord(seq uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.slot(b.search(seq - 1)); s.seq == seq {
		s.record = nil
	}
}
