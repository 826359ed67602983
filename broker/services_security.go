package broker

import (
	"cmp"
	"fmt"
	"sync"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/broker/internal/security/oidc"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
)

// recheck is the controller's check of a command.
func (b *Broker) recheck(image *coord.Image, principal string, cmd coord.Command) error {
	return security.Recheck(b.guard.Load(), ops.Commands{}, image, principal, cmd)
}

// securityService provides logins, ACLs, run-time quotas and the audit trail.
func (b *Broker) securityService() (service, error) {
	c := &b.config
	trail := audit.New(audit.Config{
		Enabled: c.Audit || c.requiresLogin(), Node: c.Node, Peers: b.node.Net(), Work: b.work, Log: b.log,
		Topic: &internaltopic.Replicas{ID: coord.AuditTopic, Node: c.Node, Image: b.node.Image, Set: b.node.Set(), Now: b.node.Now},
		Image: b.node.Image, Submit: b.node.Coord().Submit, Barrier: b.node.Barrier, Broadcast: b.node.NotifyAll, Now: b.env.Now, NewID: b.env.NewID,
		FS: b.env.FS, Dir: b.node.Dirs().Metadata().Path(), Manual: b.env.Manual, Incarnation: b.node.Incarnation(),
	})
	if err := trail.Recover(); err != nil {
		return service{}, fmt.Errorf("look for audit events of the last run: %w", err)
	}
	b.topics = &admin.Topics{Node: b.node, Admission: b.admission, HasStore: c.TierURL != ""}
	s := &security.Service{Enforced: c.requiresLogin(), Trail: trail, Image: b.node.Image, Barrier: b.node.Barrier, Publish: b.node.Publish,
		Rules: ops.Commands{}, ChangeTopic: b.topics.Change, AdmitPartitions: b.topics.AdmitPartitions}
	s.Update(b.node.Image())
	b.security, b.topics.Security = s, s
	b.guard.Store(s)
	b.data.Audit, b.data.InheritedAudit = trail, s.InheritedAudit
	tokens, err := c.startProviders(b.env.Dial, func(o oidc.Config) *oidc.Provider {
		o.Work, o.Now, o.Log, o.Image, o.Submit = b.work, b.env.Now, b.log, b.node.Image, b.node.Coord().Submit
		p := oidc.New(o)
		b.services = append(b.services, service{changed: p.Changed, health: p.Probe, close: p.Close})
		return p
	})
	if err != nil {
		return service{}, exitcode.With(exitcode.Config, err)
	}
	b.logins = auth.New(auth.Config{
		Required: s.Enforced, Passwords: c.Auth == "scram", CertificateField: cmp.Or(c.TLSPrincipal, "cn"), Tokens: tokens,
		Image: b.node.Image, Admission: b.admission, Guard: s, Work: b.work, Now: b.env.Now, NewID: b.env.NewID,
		OnFailure: trail.LoginFailed, OnLogin: s.NoteLogin, Barrier: b.node.Barrier, Submit: b.node.Submit,
	})
	origins := security.NewOriginRecorder(s, b.node, b.work)
	return service{
		changed: func(image *coord.Image) {
			s.Update(image)
			origins.Refresh()
			b.admission.Update(image)
			b.logins.Refresh(image)
			trail.Changed(image)
		},
		metrics: func(w *metrics.Writer) {
			b.logins.WriteMetrics(w)
			s.WriteMetrics(w)
			trail.WriteMetrics(w)
		},
		health: func(r *health.Report) {
			trail.Health(r)
			if b.node.Coord().Controller() == c.Node {
				s.Probe(r)
				security.ProbeLogins(r, b.node.Image())
			}
		},
		close: trail.Close,
	}, b.bootstrapSecurity()
}

// requiredLoginsService keeps a broker without logins out of a cluster that requires them.
func (b *Broker) requiredLoginsService() (service, error) {
	if b.config.requiresLogin() {
		r := security.NewLoginRecorder(b.node, b.work)
		return service{changed: r.Changed, health: r.Health, close: r.Close}, r.Start()
	}
	if exposure := b.config.exposure(); exposure != "" {
		b.log.Warn(exposure)
	}
	changed := func(image *coord.Image) {
		if auth.Required(image) { // decided between this broker's check and its registration
			b.node.Fail(errLoginsRequired)
		}
	}
	return service{changed: changed, health: b.config.reportExposure}, nil
}

// auditHeadService copies the head of the audit trail to the object store.
func (b *Broker) auditHeadService() (service, error) {
	h := audit.NewHeads(audit.HeadsConfig{
		Store: b.tier.Store, Cluster: b.node.Cluster(), Work: b.work, Now: b.env.Now, Image: b.node.Image,
		IsController: b.tier.IsController,
	})
	b.auditHeads = h
	return service{health: h.Health, metrics: h.WriteMetrics, close: h.Close}, nil
}

// bootstrapSecurity creates the login secret and the superuser, unless they exist.
func (b *Broker) bootstrapSecurity() error {
	if !b.logins.Passwords {
		return nil
	}
	if err := security.CreateSecret(b.node, b.env.NewID()); err != nil || auth.Lookup(b.Image(), auth.Admin).Version != 0 {
		return err
	}
	if b.config.AdminPasswordFile == "" && (b.config.clustered() || b.config.TLSClientCA != "") {
		b.log.Warn("the user admin has no password yet; set admin-password-file on at least one broker")
		return nil
	}
	verifiers, err := b.config.adminVerifiers()
	if err != nil {
		return err
	}
	return b.security.CreateAdmin(b.node, verifiers)
}

// flushAudit gives aggregated records a moment to commit before the broker's queues stop.
func flushAudit(trail *audit.Trail, n *node.Node) {
	trail.EndLogins()
	done := make(chan struct{})
	finish := sync.OnceFunc(func() { close(done) })
	defer n.After(node.BroadcastTimeout, finish)()
	trail.Flush(func(bool) { finish() })
	<-done
}
