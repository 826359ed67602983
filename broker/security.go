package broker

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/audit"
	"github.com/teralog/teralog/broker/internal/auth"
	"github.com/teralog/teralog/broker/internal/health"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// securityService provides logins, ACLs, run-time quotas and the audit trail.
func (b *Broker) securityService() (service, error) {
	c := &b.config
	trail := audit.New(audit.Config{
		Enabled: c.Audit || c.requiresLogin(), Node: c.Node, Peers: b.net, Work: b.work, Log: b.log,
		Topic: &shard.Replicas{ID: coord.AuditTopic, Node: c.Node, Image: b.Image, Set: b.set, Now: b.time},
		Image: b.Image, Submit: b.coord.Submit, Barrier: b.barrier, Broadcast: b.notifyAll, Now: b.env.Now, NewID: b.env.NewID,
	})
	s := &security.Service{Enforced: c.requiresLogin(), Trail: trail, Image: b.Image, Barrier: b.barrier, Publish: b.publish,
		ChangeTopic: b.changeTopic, AdmitPartitions: b.admitCreate}
	s.Update(b.Image())
	b.security, b.data.Audit = s, trail.Observe
	b.logins = auth.New(auth.Config{
		Required: s.Enforced, Passwords: c.Auth == "scram", CertificateField: cmp.Or(c.TLSPrincipal, "cn"),
		Image: b.Image, Admission: b.admission, Guard: s, Work: b.work, Now: b.env.Now, NewID: b.env.NewID,
		OnFailure: func(who *admission.Caller, reason string) {
			trail.Observe(who, wire.AuditRecord{Action: "login", Outcome: "failed", Detail: reason})
		},
	})
	return service{
		calls: map[wire.API]func(*wire.Call){
			wire.APIAuthenticate: b.authenticate,
			wire.APIAlterUser:    handle(b, s.AlterUser),
			wire.APIListUsers:    handle(b, s.ListUsers),
			wire.APIAlterACLs:    handle(b, b.alterACLs),
			wire.APIListACLs:     handle(b, s.ListACLs),
			wire.APICheckACL:     handle(b, s.CheckACL),
			wire.APISetQuota:     handle(b, s.SetQuota),
			wire.APIListQuotas:   handle(b, s.ListQuotas),
			wire.APIReadAudit:    handle(b, trail.Read),

			wire.APIPrepareHandler: handle(b, s.PrepareHandler),
		},
		peer: map[wire.API]func(*wire.Call){
			wire.APIReadAudit: func(c *wire.Call) { trail.Flush(func() { c.Reply(&wire.ReadAuditResponse{}) }) },
		},
		changed: func(image *coord.Image) {
			s.Update(image)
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
			if b.coord.Controller() == c.Node {
				s.Probe(r)
			}
		},
		close: b.flushAudit,
	}, b.bootstrapSecurity()
}

// bootstrapSecurity creates the login secret and the superuser, unless they exist.
func (b *Broker) bootstrapSecurity() error {
	if err := b.requireLevel2("auth or audit"); err != nil && b.security.Trail.Enabled {
		return &exitError{exitConfig, fmt.Errorf("%w; start without these settings to upgrade", err)}
	}
	if !b.logins.Passwords {
		return nil
	}
	secret := b.env.NewID()
	err := b.createOnce(auth.SecretTable, auth.SecretKey, coord.Put{Ops: []coord.Op{{Table: auth.SecretTable, Key: auth.SecretKey, Value: secret[:], Expect: coord.Absent}}})
	if err != nil || auth.Lookup(b.Image(), auth.Admin).Version != 0 {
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
	req := &wire.AlterUserRequest{User: wire.User{Name: auth.Admin, Superuser: true}, Verifiers: verifiers}
	return b.createOnce(auth.UserTable, auth.Admin, b.security.UserCommand(nil, b.Image(), req))
}

// createOnce submits cmd unless the key exists. Another broker may win the race.
func (b *Broker) createOnce(table, key string, cmd coord.Command) error {
	if _, ok := b.Image().Get(table, key); ok {
		return nil
	}
	return b.insist("the controller", func(done func(error)) {
		b.coord.Submit(cmd, func(_ coord.Result, err error) {
			if errors.Is(err, wire.CodeConflict) {
				b.barrier(done)
			} else {
				done(err)
			}
		})
	})
}

// flushAudit gives aggregated records a moment to commit before the broker closes.
func (b *Broker) flushAudit() {
	if b.env.Manual {
		return
	}
	done := make(chan struct{})
	finish := sync.OnceFunc(func() { close(done) })
	defer b.after(broadcastTimeout, finish)()
	b.security.Trail.Flush(finish)
	<-done
}

func (b *Broker) alterACLs(who *admission.Caller, req *wire.AlterACLsRequest, reply func(wire.Message, error)) {
	b.security.AlterACLs(who, req.Add, req.Remove, func(err error) { reply(&wire.AlterACLsResponse{}, err) })
}

// changeAs is changeTopic on behalf of a client: authorized and audited.
func (b *Broker) changeAs(who *admission.Caller, cmd coord.Command, done func(coord.Result, error)) {
	b.security.Prepare(who, cmd, func(cmd coord.Command, err error) {
		if err != nil {
			done(coord.Result{}, err)
			return
		}
		b.changeTopic(cmd, done)
	})
}
