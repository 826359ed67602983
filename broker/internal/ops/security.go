package ops

import (
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// Package security fills in the audit records of these changes, one for each entry that changes.
var securityOps = []*Operation{
	{Name: "login", Open: true, Kafka: keys{protocol.APIVersions, protocol.SASLHandshake, protocol.SASLAuthenticate},
		native: byListener(wire.APIAuthenticate)},
	{Name: "user.list", Needs: Rights{Cluster: describe},
		Kafka: keys{protocol.DescribeUserSCRAMCredentials}, native: via(accounts, (*security.Service).ListUsers)},
	userChange("user.create", wire.UserCreate, protocol.AlterUserSCRAMCredentials),
	userChange("user.passwd", wire.UserSetPassword, protocol.AlterUserSCRAMCredentials),
	{Name: "user.alter", Needs: Rights{Cluster: alter}, Audit: "user.alter",
		native: via(accounts, (*security.Service).AlterUser), actions: []any{wire.UserAlter, wire.UserAlterRoles},
		tables: []string{auth.UserTable}},
	userChange("user.delete", wire.UserDelete, protocol.AlterUserSCRAMCredentials),
	{Name: "user.delays", Needs: Rights{Cluster: alter}, native: via(delays, (*coordinators.Delays).CountOfUser)},

	{Name: "logins.describe", Needs: Rights{Cluster: describe}, Level: feature.RequiredLogins, subject: "`cluster logins`",
		native: via(accounts, (*security.Service).DescribeLogins), actions: []any{wire.LoginsDescribe}},
	{Name: "cluster.logins", Needs: Rights{Cluster: alter}, Superuser: true, Audit: "cluster.logins",
		Level: feature.RequiredLogins, subject: "`cluster logins`", tables: []string{auth.RequiredTable},
		native: via(accounts, (*security.Service).AlterLogins), actions: []any{wire.LoginsOn, wire.LoginsOff}},

	{Name: "acl.list", Needs: Rights{Cluster: describe}, Kafka: keys{protocol.DescribeACLs},
		HTTP: routes{"/api/access"}, native: via(accounts, (*security.Service).ListACLs)},
	{Name: "acl.check", Needs: Rights{Cluster: describe}, Note: "nothing for one's own rights",
		native: via(accounts, (*security.Service).CheckACL), check: on(exemptOwnRights)},
	{Name: "acl.create", Needs: Rights{Cluster: alter}, Audit: "acl.create",
		Kafka: keys{protocol.CreateACLs}, native: handle(alterACLs), actions: []any{addsACLs(true)},
		tables: []string{acl.Table}},
	{Name: "acl.delete", Needs: Rights{Cluster: alter}, Audit: "acl.delete",
		Kafka: keys{protocol.DeleteACLs}, native: handle(alterACLs), actions: []any{addsACLs(false)}},

	{Name: "quota.list", Needs: Rights{Cluster: describe},
		native: via(accounts, (*security.Service).ListQuotas)},
	{Name: "quota.set", Needs: Rights{Cluster: alter}, Audit: "quota.set",
		native: via(accounts, (*security.Service).SetQuota), tables: []string{admission.QuotaTable}},
	{Name: "client-quota.list", Needs: Rights{Cluster: describeConfigs}, Kafka: keys{protocol.DescribeClientQuotas}},
	{Name: "client-quota.set", Needs: Rights{Cluster: alterConfigs}, Audit: "quota.set",
		Kafka:  keys{protocol.AlterClientQuotas},
		native: via(accounts, (*security.Service).SetClientQuotas), tables: []string{admission.ClientQuotaTable}},

	{Name: "audit.read", Needs: Rights{Cluster: read}, HTTP: routes{"/api/audit"},
		native: via(trail, (*audit.Trail).Read)},
	{Name: "audit.heads", Needs: Rights{Cluster: read},
		native: viaJSON(heads, (*audit.Heads).List), actions: []any{manageapi.AuditHeads}},
}

func userChange(name string, action wire.UserAction, kafka ...protocol.Key) *Operation {
	return &Operation{Name: name, Needs: Rights{Cluster: alter}, Audit: name, Kafka: kafka,
		native: via(accounts, (*security.Service).AlterUser), actions: []any{action}, tables: []string{auth.UserTable}}
}

func exemptOwnRights(c *check, r *wire.CheckACLRequest) {
	if r.Principal == "" || r.Principal == c.who.Principal {
		c.needs = nil
	}
}

func alterACLs(s *Services, who *admission.Caller, req *wire.AlterACLsRequest, reply Reply) {
	s.Security.AlterACLs(who, req.Add, req.Remove, func(err error) { reply(&wire.AlterACLsResponse{}, err) })
}

// Credentials returns the mechanisms and iterations of each user who has a password.
func (c *Call) Credentials() (map[string][]wire.Verifier, error) {
	if err := c.current("user.list"); err != nil {
		return nil, err
	}
	image, all := c.image(), map[string][]wire.Verifier{}
	for item := range image.Items(auth.UserTable, "") {
		for _, v := range auth.Lookup(image, item.Key).Verifiers {
			all[item.Key] = append(all[item.Key], wire.Verifier{Mechanism: v.Mechanism, Iterations: v.Iterations})
		}
	}
	return all, nil
}

// AlterCredentials changes single mechanisms, which may create or delete the user.
func (c *Call) AlterCredentials(change security.VerifierChange) error {
	start := func(done func(error)) { c.services.Security.AlterVerifiers(c.who, change, done) }
	return c.do("user.passwd", cluster, "", start)
}

// ClientQuotas lists the quotas that follow Kafka's model.
func (c *Call) ClientQuotas() ([]wire.ClientQuota, error) {
	if err := c.current("client-quota.list"); err != nil {
		return nil, err
	}
	return admission.ClientQuotas(c.image()), nil
}
