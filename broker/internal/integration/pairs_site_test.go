package integration

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

const pairPassword = "a-long-test-password"

// A pairSite is a cluster of three, its operator, and a service with the least rights.
type pairSite struct {
	*testcluster.Cluster
	addrs        []string
	admin, users *client.Client
}

func (r *pairRun) emptySite(name string) *pairSite {
	s := &pairSite{Cluster: testcluster.New(r.t, 3, func(c *broker.Config, env *broker.Env) {
		c.Listen, c.PeerListen, c.Peers = name+c.Listen, name+c.PeerListen, slices.Clone(c.Peers)
		for i := range c.Peers {
			c.Peers[i].Addr = name + c.Peers[i].Addr
		}
		c.TierURL, c.BackupRoot, env.TierFS = "file:///tier", pairBackupURL, r.store
		if r.has(pairACLs) {
			c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", r.passwordFile, true
		}
		if r.has(pairFromKafka) {
			c.KafkaListen = fmt.Sprintf("%snode%d:9092", name, c.Node)
		}
		if r.has(pairRacks) {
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
func (r *pairRun) newSite(name string) *pairSite {
	s := r.emptySite(name)
	if r.has(pairACLs) {
		r.grant(s, "service",
			wire.ACL{Op: wire.OpWrite, Type: wire.ResourceTopic, Name: pairTopic},
			wire.ACL{Op: wire.OpWrite, Type: wire.ResourceTopic, Name: pairDelayTopic},
			wire.ACL{Op: wire.OpWrite, Type: wire.ResourceTxnID, Name: "writer"})
		r.grant(s, "mirror",
			wire.ACL{Op: wire.OpRead, Type: wire.ResourceTopic, Name: pairDelayTopic},
			wire.ACL{Op: wire.OpAlterConfigs, Type: wire.ResourceTopic, Name: "*"})
	}
	if r.has(pairQuotas) {
		r.ok(s.admin.SetQuota(r.ctx, wire.Quota{Scope: wire.QuotaTopic, Name: pairTopic, Bytes: 8 << 10, Partitions: grownPartitions}))
	}
	return s
}

// grant creates a user who may consume the topic in the group, and has further rights.
func (r *pairRun) grant(s *pairSite, user string, rules ...wire.ACL) {
	rules = append(rules, wire.ACL{Op: wire.OpRead, Type: wire.ResourceTopic, Name: pairTopic}, wire.ACL{Op: wire.OpRead, Type: wire.ResourceGroup, Name: pairGroup})
	for i := range rules {
		rules[i].Principal = user
	}
	r.ok(s.admin.CreateUser(r.ctx, wire.User{Name: user}, pairPassword))
	r.ok(s.admin.CreateACLs(r.ctx, rules...))
}

func (r *pairRun) connect(s *pairSite, user string) *client.Client {
	o := client.Options{Servers: s.addrs, Dialer: r.net}
	if r.has(pairACLs) {
		o.Credentials = &wire.Credentials{User: user, Password: pairPassword}
	}
	c, err := client.New(o)
	r.ok(err)
	r.t.Cleanup(func() { c.Close() })
	return c
}
