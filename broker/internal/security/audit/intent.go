package audit

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// intentTable holds the recorded requests that have not succeeded yet. Such
// requests carry no id, so an equal one counts as a retry, on any broker, while
// its item exists. A key is the hash of the resource followed by that of the
// request; a value is the time of the record. The key with an error code appended
// says that this failure is recorded too.
const intentTable = "audit.intents"

const (
	intentLifetime = time.Minute
	maxSwept       = 64 // items that one command removes
)

var errIntentRace = wire.Errorf(wire.CodeBusy, "an equal request is being recorded")

// intentKeys returns the key of an attributed request, and the prefix of those that its success closes.
func intentKeys(r wire.AuditRecord) (key, resource string) {
	resource = digest(r.ResourceType, r.Resource)
	key = resource + digest(r.Principal, r.Source, digest(r.Action, r.Detail))
	if r.ResourceType == wire.ResourceTopic.String() {
		return key, key // trims and compactions run in parallel, and their order has no effect
	}
	return key, resource
}

// RecordIntent commits the record of a change outside the metadata. The change
// may proceed only if done receives no error, so that none goes unrecorded. The
// caller must then pass the same record to RecordOutcome before it responds.
func (t *Trail) RecordIntent(who *admission.Caller, r wire.AuditRecord, done func(error)) {
	if !t.Enabled {
		done(nil)
		return
	}
	r = t.attribute(who, r)
	r.Time, r.Outcome = t.time(), "requested"
	key, _ := intentKeys(r)
	op := t.claim(key)
	put := coord.Put{Ops: append(t.sweep(key, key), op)}
	t.Submit(coord.As{Principal: Broker, Audit: appendLine(nil, r), Command: put}, func(_ coord.Result, err error) {
		switch {
		case !errors.Is(err, wire.CodeConflict):
		case op.Expect == coord.Absent:
			err = nil // a retry
		default:
			err = errIntentRace
		}
		done(err)
	})
}

// claim returns a write that fails with CONFLICT while key has an item that has not expired.
func (t *Trail) claim(key string) coord.Op {
	op := coord.Op{Table: intentTable, Key: key, Value: wire.Append64(nil, t.time().UnixMilli()), Expect: coord.Absent}
	if item, ok := t.Image().Get(intentTable, key); ok && t.expired(item) {
		op.Expect = item.Version
	}
	return op
}

// outcome names the end of an operation that returned err.
func outcome(err error) string {
	switch {
	case err == nil:
		return "ok"
	case wire.CodeOf(err).Definite():
		return "failed"
	}
	return "unknown"
}

// RecordOutcome records how an operation ended. Retries that fail alike share a record.
//
// A success makes the next equal request a new one. It also closes the other
// requests for the resource: if one of them takes effect later, it must appear
// later in the trail. Should the command fail, the items expire.
func (t *Trail) RecordOutcome(who *admission.Caller, r wire.AuditRecord, failure error) {
	if !t.Enabled {
		return
	}
	if failure != nil {
		r.Error = failure.Error()
	}
	r = t.attribute(who, r)
	r.Time, r.Outcome = t.time(), outcome(failure)
	key, resource := intentKeys(r)
	var put coord.Put
	if failure == nil {
		put.Ops = t.sweep(key, resource)
		put.Ops = append(put.Ops, coord.Op{Table: intentTable, Key: key, Delete: true})
	} else {
		key += wire.CodeOf(failure).Error()
		put.Ops = append(t.sweep(key, ""), t.claim(key))
	}
	end := t.outcomes.begin()
	t.Submit(coord.As{Principal: Broker, Audit: appendLine(nil, r), Command: put}, func(_ coord.Result, err error) {
		if err != nil && !errors.Is(err, wire.CodeConflict) {
			t.count(nil, r, event{}, false) // the recorder retries until the controller is back
		}
		end()
	})
}

// pendingOutcomes lets a reader wait for the outcomes of the requests that have been answered.
type pendingOutcomes struct {
	mu      sync.Mutex
	count   int
	waiters []func()
}

// begin adds an outcome, which is pending until end is called.
func (p *pendingOutcomes) begin() (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count++
	return func() {
		var ready []func()
		p.mu.Lock()
		if p.count--; p.count == 0 {
			ready, p.waiters = p.waiters, nil
		}
		p.mu.Unlock()
		for _, done := range ready {
			done()
		}
	}
}

// await calls done once no outcome is pending, or at once if too many callers wait.
func (p *pendingOutcomes) await(done func()) {
	p.mu.Lock()
	wait := p.count > 0 && len(p.waiters) < maxWaiters
	if wait {
		p.waiters = append(p.waiters, done)
	}
	p.mu.Unlock()
	if !wait {
		done()
	}
}

// sweep returns deletions for the items under the prefix closed, if there is one, and for the expired
// items, but not for except. The closed ones go first, since one that stays would suppress a record.
func (t *Trail) sweep(except, closed string) []coord.Op {
	var first, rest []coord.Op
	for item := range t.Image().Items(intentTable, "") {
		switch op := (coord.Op{Table: intentTable, Key: item.Key, Delete: true}); {
		case item.Key == except:
		case closed != "" && strings.HasPrefix(item.Key, closed):
			first = append(first, op)
		case len(rest) < maxSwept && t.expired(item):
			rest = append(rest, op)
		}
	}
	ops := append(first, rest...)
	return ops[:min(len(ops), maxSwept)]
}

func (t *Trail) expired(item coord.Item) bool {
	return t.time().Sub(time.UnixMilli(wire.NewReader(item.Value).I64())).Abs() > intentLifetime
}

func digest(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return fmt.Sprintf("%x", sum[:16])
}

// RecordEnd records the end of a job that outlasts its request, such as a backup. failure is
// empty after a success.
func (t *Trail) RecordEnd(action, detail, failure string) {
	r := wire.AuditRecord{Action: action, ResourceType: wire.ResourceCluster.String(), Outcome: "ok", Detail: detail}
	if r.Error = failure; failure != "" {
		r.Outcome = "failed"
	}
	if t.Enabled {
		t.Observe(nil, r)
	}
}
