package audit

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	flushInterval = time.Second
	// Limits on the distinct events that wait for a flush. Each outcome has its
	// own, so that a flood of logins cannot displace denials or data access.
	maxRefusals = 128
	maxAccesses = 8192
	// maxBacklog leaves the rest of the metadata table to administrative changes.
	maxBacklog = 1024
)

// A recorder aggregates failed logins, denials and data access.
type recorder struct {
	task     *work.Task
	overflow atomic.Int64

	mu        sync.Mutex
	records   []wire.AuditRecord
	index     map[wire.AuditRecord]int // into records, without time and totals
	distinct  map[string]int           // by outcome
	waiters   []func()                 // for records
	scheduled bool                     // a flush is due or in progress
	nextFlush time.Duration

	// The flush in progress. Commands are retried with the same request ids.
	commands []coord.Command
	notify   []func()
	inFlight bool
}

// Observe counts an event. Equal events between two flushes share a record.
func (t *Trail) Observe(who *admission.Caller, event wire.AuditRecord) {
	bytes, limit := event.Bytes, maxRefusals
	if event.Bytes = 0; event.Outcome == "ok" {
		limit = maxAccesses
	}
	event = t.attribute(who, event)
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.index == nil {
		r.index, r.distinct = map[wire.AuditRecord]int{}, map[string]int{}
	}
	i, ok := r.index[event]
	if !ok && r.distinct[event.Outcome] >= limit {
		r.overflow.Add(1)
		event = summary(event)
		i, ok = r.index[event]
	}
	if !ok && r.distinct[event.Outcome] >= 2*limit {
		event.Principal, event.Source = wire.Wildcard, ""
		i, ok = r.index[event]
	}
	if !ok {
		i, r.index[event] = len(r.records), len(r.records)
		r.distinct[event.Outcome]++
		event.Time = t.time()
		r.records = append(r.records, event)
	}
	r.records[i].Count++
	r.records[i].Bytes += bytes
	if !r.scheduled {
		r.scheduled = true
		r.task.WakeAt(r.nextFlush)
	}
}

// summary drops the fields that a client can vary at will, so that a flood
// still shows who sent it.
func summary(event wire.AuditRecord) wire.AuditRecord {
	event.Resource, event.Detail = "", "too many distinct events to list"
	if event.Outcome == "failed" {
		event.Principal = wire.Wildcard // only claimed
	}
	return event
}

// maxWaiters bounds the callers of Flush that wait.
const maxWaiters = 64

// Flush commits the observed events now. It calls done afterwards, or once an attempt has failed.
func (t *Trail) Flush(done func()) {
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
		r.commands, r.notify = t.pack(r.records), r.waiters
		r.records, r.index, r.waiters = nil, nil, nil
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

func (t *Trail) pack(records []wire.AuditRecord) (commands []coord.Command) {
	var lines []byte
	for i, r := range records {
		if lines = appendLine(lines, r); len(lines) > coord.MaxValueBytes*3/4 || i == len(records)-1 {
			commands, lines = append(commands, carrier(t.NewID(), lines)), nil
		}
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
	if r.scheduled = again || len(r.commands)+len(r.records) > 0; r.scheduled {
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
