package pairs

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

const password = "a-long-test-password"

// A site is a cluster of three, its operator, and a service with the least rights.
type site struct {
	*testcluster.Cluster
	addrs        []string
	admin, users *client.Client
}

func (r *run) emptySite(name string) *site {
	s := &site{Cluster: testcluster.New(r.t, 3, func(c *broker.Config, env *broker.Env) {
		c.Listen, c.PeerListen, c.Peers = name+c.Listen, name+c.PeerListen, slices.Clone(c.Peers)
		for i := range c.Peers {
			c.Peers[i].Addr = name + c.Peers[i].Addr
		}
		c.TierURL, c.BackupRoot, env.TierFS = "file:///tier", backupURL, r.store
		if r.has(acls) {
			c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", r.passwordFile, true
		}
		if r.has(fromKafka) {
			c.KafkaListen = fmt.Sprintf("%snode%d:9092", name, c.Node)
		}
		if r.has(racks) {
			c.Rack = fmt.Sprint(c.Node)
		}
		newID := env.NewID
		env.NewID = func() wire.UUID { id := newID(); id[15] = name[0]; return id }
	})}
	s.Net = r.net
	s.Restart()
	for _, addr := range s.Addrs() {
		s.addrs = append(s.addrs, name+addr)
	}
	s.admin, s.users = r.connect(s, "admin"), r.connect(s, "service")
	return s
}

// newSite returns a site with the users, rules and quotas of the run.
func (r *run) newSite(name string) *site {
	s := r.emptySite(name)
	if r.has(acls) {
		r.grant(s, "service",
			wire.ACL{Op: wire.OpWrite, Type: wire.ResourceTopic, Name: topic},
			wire.ACL{Op: wire.OpWrite, Type: wire.ResourceTopic, Name: delayTopic},
			wire.ACL{Op: wire.OpWrite, Type: wire.ResourceTxnID, Name: "writer"})
		r.grant(s, "mirror",
			wire.ACL{Op: wire.OpRead, Type: wire.ResourceTopic, Name: delayTopic},
			wire.ACL{Op: wire.OpAlterConfigs, Type: wire.ResourceTopic, Name: "*"})
	}
	if r.has(quotas) {
		r.ok(s.admin.SetQuota(r.ctx, wire.Quota{Scope: wire.QuotaTopic, Name: topic, Bytes: 8 << 10, Partitions: grownPartitions}))
	}
	return s
}

// grant creates a user who may consume the topic in the group, and has further rights.
func (r *run) grant(s *site, user string, rules ...wire.ACL) {
	rules = append(rules, wire.ACL{Op: wire.OpRead, Type: wire.ResourceTopic, Name: topic}, wire.ACL{Op: wire.OpRead, Type: wire.ResourceGroup, Name: group})
	for i := range rules {
		rules[i].Principal = user
	}
	r.ok(s.admin.CreateUser(r.ctx, wire.User{Name: user}, password))
	r.ok(s.admin.CreateACLs(r.ctx, rules...))
}

func (r *run) connect(s *site, user string) *client.Client {
	o := client.Options{Servers: s.addrs, Dialer: r.net}
	if r.has(acls) {
		o.Credentials = &wire.Credentials{User: user, Password: password}
	}
	c, err := client.New(o)
	r.ok(err)
	r.t.Cleanup(func() { c.Close() })
	return c
}
