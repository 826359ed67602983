package delay

import (
	"bytes"
	"container/heap"
	"fmt"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// An intent has up to releaseBytes. While a shard's intents exceed
// maxIntentBytes, because many targets fail, new ones are small.
const (
	releaseBytes      = wire.DefaultMaxBatch - 1<<10
	smallReleaseBytes = 8 << 10
	maxIntentBytes    = 4 << 20
)

// maxSources bounds the pages of an intent. Each adds about 160 bytes to one atomic
// append, however small its records are.
const maxSources = 1 << 12

// An intent is a batch that will be in its target exactly once. The log holds only
// where its records are, and keeps those pages until the target has them.
type intent struct {
	firstDue, lastDue int64
	sources           []source
	recalled          bool                  // an export waits for the outcome; not stored
	acknowledged      *peer.ReleaseResponse // by the target; not stored

	// These are nil until a successor has rebuilt them.
	batch wire.Batch // never changed in place
	dues  []int64    // of each record
	runs  []Run
}

// A Run is consecutive records of one writer in a release.
type Run struct {
	Writer Writer
	Count  wire.Offset
}

// A source is consecutive entries of one page, without its holes. No further hole appears among them.
type source struct {
	page            wire.Offset
	position, count int32
}

func (i *intent) count() (n int64) {
	for _, s := range i.sources {
		n += int64(s.count)
	}
	return n
}

// An intentBuilder must encode the same entries to the same bytes in every
// version, or the target would not recognize a repeated batch.
type intentBuilder struct {
	*wire.Builder
	record wire.Record
	dues   []int64
	runs   []Run
}

func (t *target) newIntentBuilder() *intentBuilder {
	return &intentBuilder{Builder: wire.NewBuilder(wire.BuilderOptions{Topic: t.id.Topic, Partition: t.id.Partition,
		Producer: wire.ReleaseProducer, ProducerEpoch: t.epoch, BaseSequence: t.sequence, MaxBytes: wire.MaxBatchBytes})}
}

func (b *intentBuilder) add(e entry, w writer) {
	r := &b.record
	e.decode(r)
	if ok, err := b.Add(r.Time, r.Key, r.Value, r.Headers); !ok {
		panic(fmt.Sprintf("BUG: the scheduled record %v of %d bytes fits no batch: %v", e.rank, len(e.body), err))
	}
	b.dues = append(b.dues, e.due)
	if n := len(b.runs); n == 0 || b.runs[n-1].Writer != w.Value() {
		b.runs = append(b.runs, Run{Writer: w.Value()})
	}
	b.runs[len(b.runs)-1].Count++
}

// setBatch completes i from a builder that is not empty.
func (m *machine) setBatch(i *intent, b *intentBuilder) {
	buf, err := b.Build()
	if err != nil {
		panic(fmt.Sprintf("BUG: build a release of %d records: %v", len(b.dues), err))
	}
	defer buf.Release()
	i.batch, i.dues, i.firstDue, i.lastDue = slices.Clone(buf.B), b.dues, b.dues[0], b.dues[len(b.dues)-1]
	i.runs = b.runs
	m.intentBytes += len(i.batch)
}

// takeDue moves due records from t's pages into a new intent and logs the changes
// to the pages. If none is due it sets the timer instead.
func (m *machine) takeDue(t *target) bool {
	if m.hold.Active() && !mem.Mutant("release during a backup's cut") {
		return false // its end sets the timer
	}
	limit, horizon := releaseBytes, m.horizon()
	m.intakes.endOverdueDeferrals(horizon)
	if m.intentBytes > maxIntentBytes {
		limit = smallReleaseBytes
	}
	i, builder := new(intent), t.newIntentBuilder()
	erased := m.erasedTest(t.id.Topic)
	var permitted writer
	var grown feed // of that writer
	for t.blocked = m.frozen(t.id); t.blocked == nil && t.hasPermitted() && t.pages[0].head.due <= horizon; {
		if len(i.sources) == 0 && m.c.config.CheckDelivery != nil {
			t.blocked = m.c.config.CheckDelivery(t.id.Topic)
			if t.blocked != nil {
				break // the next tick tries again
			}
		}
		p := t.pages[0]
		if p.writer != permitted && m.c.config.Authorize(p.writer.Value(), t.id.Topic) != nil {
			m.findDenials(t)
			continue
		}
		if p.writer != permitted {
			permitted, grown = p.writer, m.intakes.grownFeed(p.writer.Value().Via, t.id.Topic)
		}
		if t.blocked = m.awaitCancellations(p, grown); t.blocked != nil {
			break
		}
		if t.blocked = m.load(p); t.blocked != nil {
			break // the next tick tries again
		}
		e, next := p.peek()
		if len(i.sources) > 0 && builder.Len()+len(e.body) > limit || len(i.sources) == maxSources {
			break
		}
		if erased != nil && erased(e) {
			if len(i.sources) == 0 {
				t.blocked = errCancelling
				m.dropLater(wire.DelayID{Target: t.id, Due: e.due, Serial: e.serial})
			}
			break
		}
		builder.add(e, p.writer)
		if !p.pinned {
			p.pinned, i.sources = true, append(i.sources, source{p.offset, p.position, p.count})
		}
		m.advance(p, next)
	}
	if len(i.sources) == 0 {
		if t.blocked == nil {
			m.arm(t)
		} else if t.blocked == errBehind {
			t.timer.Reset(maxRetryPause)
		} else if t.blocked == errOthersBehind {
			t.timer.Reset(surveyInterval)
		}
		return false
	}
	for n, s := range i.sources {
		if p := m.pages[s.page]; p.count > 0 {
			i.sources[n].count -= p.count
			m.log(p.cursorRecord())
		}
	}
	t.intent = i
	m.count(t, i.count())
	m.setBatch(i, builder)
	return true
}

// advance takes one record off a page.
func (m *machine) advance(p *page, next cursor) {
	if next.count == 0 {
		m.remove(p)
		return
	}
	p.cursor = next
	m.count(p.target, -1)
	heap.Fix(&p.target.pages, p.index)
}

// intentEntries reads an intent's records from its pages.
func (m *machine) intentEntries(i *intent) (es []entry, err error) {
	for _, s := range i.sources {
		p := m.pages[s.page]
		if p == nil {
			return nil, wire.Errorf(wire.CodeCorrupt, "the page at offset %d of delay shard %d is missing", s.page, m.shard.Partition())
		}
		if err := m.load(p); err != nil {
			return nil, err
		}
		for _, e := range p.holes.scan(p.entries, s.position, s.count) {
			es = append(es, entry{e.rank, bytes.Clone(e.body)})
		}
	}
	return es, nil
}

// rebuild makes the batch of a replayed intent.
func (m *machine) rebuild(t *target) error {
	es, err := m.intentEntries(t.intent)
	if err != nil {
		return err
	}
	writers, rest := map[rank]writer{}, es
	for _, s := range t.intent.sources {
		for _, e := range rest[:s.count] {
			writers[e.rank] = m.pages[s.page].writer
		}
		rest = rest[s.count:]
	}
	slices.SortFunc(es, func(a, b entry) int { return a.compare(b.rank) })
	builder := t.newIntentBuilder()
	for _, e := range es {
		builder.add(e, writers[e.rank])
	}
	m.setBatch(t.intent, builder)
	return nil
}

// clearIntent logs the deletion of the pages that only the intent has kept, and
// voids the calls that are in flight.
func (m *machine) clearIntent(t *target) {
	if i := t.intent; i != nil {
		m.intentBytes -= len(i.batch)
		m.count(t, -i.count())
		m.pin(i, false)
	}
	t.timer.Stop()
	t.intent, t.pause = nil, 0
}

func (m *machine) pin(i *intent, pinned bool) {
	for _, s := range i.sources {
		if p := m.pages[s.page]; p != nil {
			if p.pinned = pinned; !pinned && p.count == 0 {
				m.erase(p)
			}
		}
	}
}
