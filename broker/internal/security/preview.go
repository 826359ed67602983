package security

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Preview tries a caller's changes on a private copy of the metadata. Each method
// returns the error that the real change would give, or else advances Image.
type Preview struct {
	Rules Rules
	Who   *admission.Caller
	Image *coord.Image
	Now   mem.Now
}

// Command tries a metadata command.
func (p *Preview) Command(cmd coord.Command) error {
	cmd = keepOwner(p.Who, cmd)
	needs, _ := p.Rules.Judge(p.Image, audit.Principal(p.Who), cmd)
	if err := needs.Check(p.Who); err != nil {
		return err
	}
	if ops := membershipOps(p.Image, p.Who); ops != nil {
		next, err := p.Image.Preview(coord.Put{Ops: ops}, p.Now)
		if err != nil {
			return err
		}
		p.Image = next
	}
	next, err := p.Image.Preview(cmd, p.Now)
	if err = cmp.Or(err, Recheck(nil, p.Rules, p.Image, audit.Broker, cmd)); err == nil {
		p.Image = next
	}
	return err
}

// put tries a write unless its validation has failed.
func (p *Preview) put(op coord.Op, invalid error) error {
	if invalid != nil {
		return invalid
	}
	return p.Command(coord.Put{Ops: []coord.Op{op}})
}

// User tries Service.AlterUser.
func (p *Preview) User(req *wire.AlterUserRequest) error {
	u := auth.User{Tenant: req.User.Tenant, Superuser: req.User.Superuser, Roles: rolesAfter(auth.Lookup(p.Image, req.User.Name).Roles, req)}
	return p.put(coord.Op{Table: auth.UserTable, Key: req.User.Name, Value: u.Encode(), Delete: req.Action == wire.UserDelete}, checkUserRequest(p.Image, req))
}

// Quota tries Service.SetQuota.
func (p *Preview) Quota(q wire.Quota) error {
	_, op, err := quotaOp(p.Image, q)
	return p.put(op, err)
}

// ClientQuota tries Service.SetClientQuotas.
func (p *Preview) ClientQuota(q wire.ClientQuota) error {
	return p.put(admission.ClientQuotaOp(q), checkClientQuotas(p.Image, []wire.ClientQuota{q}))
}

// ACLs tries Service.AlterACLs. It does not advance Image.
func (p *Preview) ACLs(add, remove []wire.ACL) error {
	_, err := aclChanges(p.Image, add, remove)
	needs, _ := p.Rules.Judge(p.Image, audit.Principal(p.Who), coord.Put{Ops: []coord.Op{{Table: acl.Table}}})
	return cmp.Or(needs.Check(p.Who), err)
}
