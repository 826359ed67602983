package audit

import (
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

const (
	login = "login"

	loginWindow = 5 * time.Minute
	maxLogins   = 4096 // further logins are counted per second
)

// repeatedLogins keeps a scraper or an open console from filling the trail, since each HTTP
// request logs in. The first login of a window is recorded at once. Equal ones go to a batch
// of their own, which is sealed when the window ends.
type repeatedLogins struct {
	task *work.Task
	seen map[wire.AuditRecord]bool
}

// Login records a successful login, with the roles that it has.
func (t *Trail) Login(who *admission.Caller, mechanism string) {
	r := t.attribute(who, wire.AuditRecord{Action: login, Outcome: "ok", Protocol: who.Protocol, Mechanism: mechanism})
	if roles := who.Roles(); len(roles) > 0 {
		r.Detail = shorten(describeRoles(roles), maxDetailBytes)
	}
	if who.Protocol != "http" || !t.countRepeat(who, r) {
		t.count(who, r, event{}, false)
	}
}

func describeRoles(roles []string) string {
	var names []string
	for _, role := range roles {
		names = append(names, strings.TrimPrefix(role, wire.RolePrefix))
	}
	slices.Sort(names)
	return "roles=" + strings.Join(slices.Compact(names), ",")
}

// LoginFailed records a refused login. who.Principal is the name claimed.
func (t *Trail) LoginFailed(who *admission.Caller, reason string) {
	t.Observe(who, wire.AuditRecord{Action: login, Outcome: "failed", Protocol: who.Protocol, Detail: reason})
}

// countRepeat counts a login if the window has seen an equal one.
func (t *Trail) countRepeat(who *admission.Caller, key wire.AuditRecord) bool {
	r, l := &t.recorder, &t.recorder.logins
	r.mu.Lock()
	defer t.unlockAndSync(&r.repeats, who.Gate, false)
	if l.seen == nil {
		l.seen = map[wire.AuditRecord]bool{}
		l.task.WakeAt(t.Now().Mono + loginWindow)
	}
	if !l.seen[key] || r.repeats.full() || !r.repeats.log.usable() {
		if len(l.seen) < maxLogins {
			l.seen[key] = true
		}
		return false
	}
	y := r.repeats.index[key]
	if y == nil {
		key.Time = t.time()
		y = t.begin(&r.repeats, key)
	}
	r.repeats.add(y, event{count: 1})
	return true
}

// EndLogins ends the window of repeated logins. Call it before the last Flush.
func (t *Trail) EndLogins() {
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.spool.below(0.5) { // a scraper must not use up the spool
		r.logins.task.WakeAt(t.Now().Mono + loginWindow)
		return
	}
	t.seal(&r.repeats)
	r.logins.seen = nil
}
