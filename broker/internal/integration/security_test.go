package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const canary = "canary-password"

// A secured cluster has the user alice, without ACLs, and the topic orders.
type secured struct {
	*testcluster.Cluster
	t            *testing.T
	admin, alice *client.Client
	orders       wire.TopicID
}

func withLogins(t *testing.T, nodes int, f func(context.Context, *secured), adapt ...testcluster.Option) {
	file := testca.Write(t, t.TempDir(), "password", []byte(canary+"\n"), 0o600)
	synctest.Test(t, func(t *testing.T) {
		s := &secured{t: t, Cluster: testcluster.Start(t, nodes, func(c *broker.Config, env *broker.Env) {
			c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", file, true
			c.Rack = fmt.Sprint(c.Node)
			for _, option := range adapt {
				option(c, env)
			}
		})}
		s.admin, s.alice = s.client("admin"), s.client("alice")
		s.want(nil, s.admin.CreateUser(t.Context(), wire.User{Name: "alice"}, canary))
		id, err := s.admin.CreateTopic(t.Context(), client.TopicSpec{Name: "orders"})
		s.want(nil, err)
		s.orders = id
		s.Await("all replicas are in sync", func() bool { // the audit topic may be older than some brokers
			for topic := range s.Broker(1).Image().AllTopics() {
				if slices.ContainsFunc(topic.States, func(p *coord.Partition) bool { return len(p.ISR) < len(p.Replicas) }) {
					return false
				}
			}
			return true
		})
		f(t.Context(), s)
	})
}

func (s *secured) want(want, got error) {
	s.t.Helper()
	if !errors.Is(got, want) {
		s.t.Errorf("got %v, want %v", got, want)
	}
}

func (s *secured) client(user string) *client.Client {
	c, err := client.New(client.Options{Servers: s.Addrs(), Dialer: s.Net, Credentials: &wire.Credentials{User: user, Password: canary}})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	return c
}

func (s *secured) dial(who wire.Credentials) (*rpc.Conn, error) {
	c, err := rpc.Dial(s.t.Context(), s.Net, testcluster.Addr(1), rpc.DialOptions{Credentials: &who})
	if err == nil {
		s.t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func (s *secured) aliceConn() *rpc.Conn {
	c, err := s.dial(wire.Credentials{User: "alice", Password: canary, Mechanism: wire.SCRAMSHA512})
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

func (s *secured) allow(op wire.Op) {
	s.want(nil, s.admin.CreateACLs(s.t.Context(), wire.ACL{Principal: "alice", Type: wire.ResourceTopic, Name: "ord", Prefixed: true, Op: op}))
}

func (s *secured) produce(c *client.Client, records int) error {
	p, err := c.NewProducer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	defer p.Close()
	for i := 0; i < records && err == nil; i++ {
		_, err = p.Produce(s.t.Context(), client.Record{Topic: "orders", Value: []byte("v")})
	}
	return err
}

// trail verifies the audit trail and groups its records by action and resource.
func (s *secured) trail() map[string][]wire.AuditRecord {
	var chain wire.AuditChain
	all := map[string][]wire.AuditRecord{}
	s.want(nil, s.admin.ReadAudit(s.t.Context(), time.Time{}, func(line []byte) error {
		var r wire.AuditRecord
		if json.Unmarshal(line, &r) != nil || strings.Contains(string(line), canary) {
			s.t.Errorf("bad record %s", line)
		}
		all[r.Action+" "+r.Resource] = append(all[r.Action+" "+r.Resource], r)
		return chain.Next(line)
	}))
	return all
}

func TestSecurityLogins(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(wire.CodeUnauthenticated, s.Call(1, &wire.MetadataRequest{}, &wire.MetadataResponse{}))
		_, wrong := s.dial(wire.Credentials{User: "alice", Password: "wrong"})
		_, unknown := s.dial(wire.Credentials{User: "bob", Password: "wrong"})
		if s.want(wire.CodeUnauthenticated, wrong); fmt.Sprint(wrong) != strings.Replace(fmt.Sprint(unknown), "bob", "alice", 1) {
			s.t.Errorf("the errors reveal who exists: %v, %v", wrong, unknown)
		}
		conn := s.aliceConn()
		s.want(nil, conn.Do(ctx, &wire.MetadataRequest{}, &wire.MetadataResponse{}))
		s.want(nil, s.admin.SetPassword(ctx, "alice", "another"))
		s.want(wire.CodeUnauthenticated, conn.Do(ctx, &wire.MetadataRequest{}, &wire.MetadataResponse{}))
		if len(s.trail()["login "]) == 0 {
			s.t.Error("no failed login was audited")
		}
	})
}

func TestSecurityDeniesByDefault(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		conn := s.aliceConn()
		if topics, err := s.alice.ListTopics(ctx); err != nil || len(topics) > 0 {
			s.t.Errorf("alice sees %v, %v", topics, err)
		}
		s.want(wire.CodeDenied, s.produce(s.alice, 1))
		s.allow(wire.OpDescribe)
		s.want(wire.CodeDenied, s.produce(s.alice, 1))
		s.want(wire.CodeDenied, s.alice.AddPartitions(ctx, "orders", 2, false))
		s.allow(wire.OpWrite)
		s.want(nil, s.produce(s.alice, 1))
		for _, want := range []wire.Code{wire.CodeDenied, 0} {
			var resp wire.FetchResponse
			at := []wire.FetchPartition{{Topic: s.orders, Epoch: -1, LastEpoch: -1, MaxBytes: 1000}}
			if err := conn.Do(ctx, &wire.FetchRequest{Replica: -1, MaxBytes: 1000, Partitions: at}, &resp); err != nil || resp.Partitions[0].Code != want {
				s.t.Errorf("fetch: %+v, %v; want %v", resp, err, want)
			}
			s.allow(wire.OpRead)
		}
	})
}

func TestSecurityQuotas(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.allow(wire.OpAll)
		s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaUser, Name: "alice", Requests: 10, Partitions: 3}))
		_, err := s.alice.CreateTopic(ctx, client.TopicSpec{Name: "ord1", Partitions: 2})
		s.want(nil, err)
		s.want(wire.CodePartitionQuota, s.alice.AddPartitions(ctx, "ord1", 4, false))
		_, err = s.alice.CreateTopic(ctx, client.TopicSpec{Name: "ord2", Settings: []wire.Setting{{Key: "priority", Value: "high"}}})
		s.want(wire.CodeDenied, err)
		for c, limited := range map[*client.Client]bool{s.alice: true, s.admin: false} {
			start := time.Now()
			if s.want(nil, s.produce(c, 50)); time.Since(start) > 3*time.Second != limited {
				s.t.Errorf("limited %t: 50 requests took %v", limited, time.Since(start))
			}
		}
		long := strings.Repeat("n", wire.MaxPrincipal)
		s.want(nil, s.admin.CreateUser(ctx, wire.User{Name: long}, canary))
		s.want(nil, s.admin.CreateACLs(ctx, wire.ACL{Principal: long, Type: wire.ResourceTopic, Name: "long", Op: wire.OpCreate}))
		_, err = s.client(long).CreateTopic(ctx, client.TopicSpec{Name: "long"})
		s.want(nil, err)
	})
}

func TestSecurityAuditThroughFailover(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		for i := range 9 {
			s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTenant, Name: fmt.Sprint("t", i), Bytes: 1 << 20}))
			switch i % 3 {
			case 0:
				s.Kill(i/3 + 1)
			case 1:
				s.Restart()
			}
		}
		conn := s.aliceConn()
		for range 500 {
			s.want(wire.CodeDenied, conn.Do(ctx, &wire.ListUsersRequest{}, &wire.ListUsersResponse{}))
		}
		trail, denials := s.trail(), int64(0)
		for i := range 9 {
			if rs := trail[fmt.Sprint("quota.set t", i)]; len(rs) != 1 || rs[0].Principal != "admin" {
				s.t.Errorf("change %d has the records %+v", i, rs)
			}
		}
		for _, r := range trail["describe "] {
			denials += max(r.Count, 1)
		}
		if n := len(trail["describe "]); denials != 500 || n > 3 {
			s.t.Errorf("500 denials were recorded as %d in %d records", denials, n)
		}
	})
}
