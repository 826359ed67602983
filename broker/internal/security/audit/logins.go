package audit

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

// Login records a successful login.
func (t *Trail) Login(who *admission.Caller, mechanism string) {
	t.Observe(who, wire.AuditRecord{Action: "login", Outcome: "ok", Protocol: who.Protocol, Mechanism: mechanism})
}

// LoginFailed records a refused login. who.Principal is the name claimed.
func (t *Trail) LoginFailed(who *admission.Caller, reason string) {
	t.Observe(who, wire.AuditRecord{Action: "login", Outcome: "failed", Protocol: who.Protocol, Detail: reason})
}
