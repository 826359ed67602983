package audit

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// intentTable holds the recorded requests that have not succeeded yet. Such
// requests carry no id, so an equal one counts as a retry, on any broker, while
// its item exists. A key is the hash of the resource followed by that of the
// request; a value is the time of the record.
const intentTable = "audit.intents"

const (
	intentLifetime = time.Minute
	maxSwept       = 64 // items that one command removes
)

var errIntentRace = wire.Errorf(wire.CodeBusy, "an equal request is being recorded")

// RecordIntent commits the record of a change outside the metadata. The change
// may proceed only if done receives no error, so that none goes unrecorded. Once
// it is made, the caller must call succeeded before it responds.
func (t *Trail) RecordIntent(who *admission.Caller, r wire.AuditRecord, done func(succeeded func(), err error)) {
	if !t.Enabled {
		done(func() {}, nil)
		return
	}
	resource, request := digest(r.ResourceType, r.Resource), digest(r.Action, r.Detail)
	r = t.attribute(who, r)
	r.Time, r.Outcome = t.time(), "requested"
	key := resource + digest(r.Principal, r.Source, request)
	if r.ResourceType == wire.ResourceTopic.String() {
		resource = key // trims and compactions run in parallel, and their order has no effect
	}
	op := coord.Op{Table: intentTable, Key: key, Value: wire.Append64(nil, r.Time.UnixMilli()), Expect: coord.Absent}
	if item, ok := t.Image().Get(intentTable, key); ok && t.expired(item) {
		op.Expect = item.Version
	}
	put := coord.Put{Ops: append(t.sweep(key, t.expired), op)}
	t.Submit(coord.As{Principal: Broker, Audit: appendLine(nil, r), Command: put}, func(_ coord.Result, err error) {
		switch {
		case !errors.Is(err, wire.CodeConflict):
		case op.Expect == coord.Absent:
			err = nil // a retry
		default:
			err = errIntentRace
		}
		done(func() { t.closeIntent(key, resource) }, err)
	})
}

// closeIntent makes the next equal request a new one. It also closes the other
// requests for the resource: if one of them takes effect later, it must appear
// later in the trail. Should the command fail, the items expire.
func (t *Trail) closeIntent(key, resource string) {
	ops := t.sweep(key, func(item coord.Item) bool { return strings.HasPrefix(item.Key, resource) })
	t.Submit(coord.Put{Ops: append(ops, coord.Op{Table: intentTable, Key: key, Delete: true})}, func(coord.Result, error) {})
}

// sweep returns deletions for the obsolete items other than except.
func (t *Trail) sweep(except string, obsolete func(coord.Item) bool) (ops []coord.Op) {
	for item := range t.Image().Items(intentTable, "") {
		if len(ops) == maxSwept {
			break
		}
		if item.Key != except && obsolete(item) {
			ops = append(ops, coord.Op{Table: intentTable, Key: item.Key, Delete: true})
		}
	}
	return ops
}

func (t *Trail) expired(item coord.Item) bool {
	return t.time().Sub(time.UnixMilli(wire.NewReader(item.Value).I64())).Abs() > intentLifetime
}

func digest(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return fmt.Sprintf("%x", sum[:16])
}
