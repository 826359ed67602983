package audit

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	flushInterval = time.Second
	// Limits on the distinct events that wait for a flush. Each class has its
	// own, so that a flood of logins cannot displace denials or data access.
	maxRefusals = 128
	maxAccesses = 8192
	// maxBacklog leaves the rest of the metadata table to administrative changes.
	maxBacklog = 1024

	// A tally may always hold minRanges offset ranges, and up to maxRanges while all
	// tallies together hold fewer than maxTotalRanges. Beyond that its ranges widen.
	minRanges, maxRanges, maxTotalRanges = 16, 4096, 1 << 16
	rangesPerRecord                      = 256
	idsPerRecord                         = 64
)

// A recorder aggregates logins, denials and data access.
type recorder struct {
	task     *work.Task
	overflow atomic.Int64

	mu        sync.Mutex
	tallies   []*tally
	index     map[wire.AuditRecord]*tally // by record, without time and totals
	distinct  map[class]int
	ranges    int      // in all tallies
	waiters   []func() // for tallies
	scheduled bool     // a flush is due or in progress
	nextFlush time.Duration

	// The flush in progress. Commands are retried with the same request ids.
	commands []coord.Command
	notify   []func()
	inFlight bool
}

// A class is the events that share a limit.
type class struct {
	login   bool
	outcome string
}

// A tally is the sum of equal events since the last flush.
type tally struct {
	wire.AuditRecord
	key    wire.AuditRecord // in the index
	ranges rangeSet
	ids    []string // become the Detail
}

// records returns the tally as one record, or as several if it has many ranges.
// Only the first has the totals.
func (y *tally) records() (all []wire.AuditRecord) {
	r := y.AuditRecord
	if len(y.ids) > 0 {
		r.Detail = strings.Join(y.ids, " ")
	}
	if len(y.ranges) == 0 {
		return []wire.AuditRecord{r}
	}
	for part := range slices.Chunk(y.ranges, rangesPerRecord) {
		r.Offsets = part.String()
		all = append(all, r)
		r.Count, r.Bytes = 0, 0
	}
	return all
}

// Observe counts an event. Equal events between two flushes share a record.
func (t *Trail) Observe(who *admission.Caller, event wire.AuditRecord) {
	t.count(t.attribute(who, event), func(*tally) {})
}

// Access counts a read or a write of an audited topic.
func (t *Trail) Access(who *admission.Caller, a dataplane.Access) {
	event := wire.AuditRecord{Action: a.Op.String(), ResourceType: "topic", Resource: a.Topic, Origins: a.Origins,
		Outcome: "ok", Detail: a.Detail, Bytes: a.Bytes}
	t.count(t.attribute(who, event), func(y *tally) {
		for _, r := range a.Ranges {
			n := len(y.ranges)
			widened := y.ranges.add(r, n < minRanges || n < maxRanges && t.recorder.ranges < maxTotalRanges)
			y.Widened = y.Widened || widened || y.Resource == ""
			t.recorder.ranges += len(y.ranges) - n
		}
	})
}

// ObserveID counts an operation that ended with err, and lists the id of its object in the
// record's Detail. Unless listAll is set, only the first ids between two flushes are listed.
func (t *Trail) ObserveID(who *admission.Caller, event wire.AuditRecord, err error, id string, listAll bool) {
	if event.Outcome = outcome(err); err != nil {
		event.Error = wire.CodeOf(err).Error()
	}
	t.count(t.attribute(who, event), func(y *tally) {
		if y.Resource == "" || len(y.ids) == idsPerRecord {
			return
		}
		if y.ids = append(y.ids, id); listAll && len(y.ids) == idsPerRecord {
			delete(t.recorder.index, y.key)
		}
	})
}

// count adds an attributed event to its tally, and passes that to extend under the lock.
// An event without a count and a time is a single one that happens now.
func (t *Trail) count(event wire.AuditRecord, extend func(*tally)) {
	key, c, limit := event, class{event.Action == login, event.Outcome}, maxRefusals
	key.Time, key.Count, key.Bytes = time.Time{}, 0, 0
	if event.Outcome == "ok" {
		limit = maxAccesses
	}
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.index == nil {
		r.index, r.distinct, r.ranges = map[wire.AuditRecord]*tally{}, map[class]int{}, 0
	}
	y := r.index[key]
	if y == nil && r.distinct[c] >= limit {
		r.overflow.Add(1)
		key = summary(key)
		y = r.index[key]
	}
	if y == nil && r.distinct[c] >= 2*limit {
		key.Principal, key.Tenant, key.Source = wire.Wildcard, "", ""
		y = r.index[key]
	}
	if y == nil {
		y = &tally{AuditRecord: key, key: key}
		y.Time = cmp.Or(event.Time, t.time())
		r.index[key], r.tallies = y, append(r.tallies, y)
		r.distinct[c]++
	}
	y.Count += max(event.Count, 1)
	y.Bytes += event.Bytes
	extend(y)
	if !r.scheduled {
		r.scheduled = true
		r.task.WakeAt(r.nextFlush)
	}
}

// summary drops the fields that a client can vary at will, so that a flood
// still shows who sent it.
func summary(event wire.AuditRecord) wire.AuditRecord {
	event.Resource, event.Origins, event.Error = "", "", ""
	event.Detail = "too many distinct events to list"
	if event.Action == login && event.Outcome == "failed" {
		event.Principal, event.Tenant = wire.Wildcard, "" // only claimed
	}
	return event
}

// maxWaiters bounds the callers of Flush that wait.
const maxWaiters = 64

// Flush commits the observed events and outcomes now. It calls done afterwards, or once an attempt has failed.
func (t *Trail) Flush(done func()) {
	t.outcomes.await(func() { t.flushTallies(done) })
}

func (t *Trail) flushTallies(done func()) {
	r := &t.recorder
	r.mu.Lock()
	wait := r.scheduled && len(r.waiters) < maxWaiters
	if wait {
		r.waiters = append(r.waiters, done)
	}
	r.mu.Unlock()
	if !wait {
		done()
		return
	}
	t.flush()
}

// flush submits the next command, unless one is in flight.
func (t *Trail) flush() {
	r := &t.recorder
	r.mu.Lock()
	if r.inFlight {
		r.mu.Unlock()
		return
	}
	if len(r.commands) == 0 {
		r.commands, r.notify = t.pack(r.tallies), r.waiters
		r.tallies, r.index, r.waiters = nil, nil, nil
	}
	commands := r.commands
	r.inFlight = true
	r.mu.Unlock()
	switch {
	case len(commands) == 0:
		t.flushed(nil)
	case backlog(t.Image(), maxBacklog) == maxBacklog:
		t.flushed(wire.CodeBusy)
	default:
		t.Submit(commands[0], func(_ coord.Result, err error) { t.flushed(err) })
	}
}

func (t *Trail) pack(tallies []*tally) (commands []coord.Command) {
	var lines []byte
	for _, y := range tallies {
		for _, r := range y.records() {
			line := appendLine(nil, r)
			if len(lines)+len(line) > coord.MaxValueBytes {
				commands, lines = append(commands, carrier(t.NewID(), lines)), nil
			}
			lines = append(lines, line...)
		}
	}
	if len(lines) > 0 {
		commands = append(commands, carrier(t.NewID(), lines))
	}
	return commands
}

func (t *Trail) flushed(err error) {
	r := &t.recorder
	var notify []func()
	r.mu.Lock()
	if err != nil {
		notify, r.notify, r.waiters = append(r.notify, r.waiters...), nil, nil
	} else if r.commands = r.commands[min(1, len(r.commands)):]; len(r.commands) == 0 {
		notify, r.notify = r.notify, nil
	}
	r.inFlight, r.nextFlush = false, t.Now().Mono+flushInterval
	again := err == nil && len(r.commands)+len(r.waiters) > 0
	if r.scheduled = again || len(r.commands)+len(r.tallies) > 0; r.scheduled {
		r.task.WakeAt(r.nextFlush)
	}
	r.mu.Unlock()
	for _, done := range notify {
		done()
	}
	if again {
		t.flush()
	}
}
