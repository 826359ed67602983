package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func allowance(user string, op wire.Op, topic string) wire.ACL {
	return wire.ACL{Principal: user, Op: op, Type: wire.ResourceTopic, Name: topic}
}

func denial(user string, op wire.Op, topic string) wire.ACL {
	a := allowance(user, op, topic)
	a.Deny = true
	return a
}

func (s *secured) addRules(rules ...wire.ACL) {
	s.t.Helper()
	s.want(nil, s.admin.CreateACLs(s.t.Context(), rules...))
}

func (s *secured) createTopic(c *client.Client, name string, settings ...wire.Setting) {
	s.t.Helper()
	_, err := c.CreateTopic(s.t.Context(), client.TopicSpec{Name: name, Settings: settings})
	s.want(nil, err)
}

func (s *secured) purgeTopic(name string) {
	s.t.Helper()
	time.Sleep(time.Second)
	s.want(nil, s.admin.DeleteTopic(s.t.Context(), s.Broker(1).Image().Topic(name).ID))
	if s.Broker(1).Image().AnyTopic(name) != nil {
		s.want(nil, s.admin.PurgeTopic(s.t.Context(), name))
	}
	time.Sleep(time.Second)
}

// fetchCode fetches from the end of a topic's first partition.
func (s *secured) fetchCode(conn *rpc.Conn, topic string, wait time.Duration) wire.Code {
	end, err := s.admin.Offset(s.t.Context(), topic, 0, client.End())
	s.want(nil, err)
	id := s.Broker(1).Image().Topic(topic).ID
	req := &wire.FetchRequest{Replica: -1, MinBytes: 1, MaxBytes: 1000, MaxWaitMillis: uint32(wait.Milliseconds())}
	req.Partitions = []wire.FetchPartition{{Topic: id, Offset: end.Offset, Epoch: -1, LastEpoch: -1, MaxBytes: 1000}}
	var resp wire.FetchResponse
	if err := conn.Do(s.t.Context(), req, &resp); err != nil {
		return wire.CodeOf(err)
	}
	return resp.Partitions[0].Code
}

// wantReads checks what alice gets when she fetches each topic.
func (s *secured) wantReads(want wire.Code, topics ...string) {
	s.t.Helper()
	conn := s.aliceConn()
	for _, topic := range topics {
		if got := s.fetchCode(conn, topic, 0); got != want {
			s.t.Errorf("fetch %s: got %v, want %v", topic, got, want)
		}
	}
}

func TestDenialCoversCopies(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.failOrders(1)
		s.want(nil, failAll(ctx, s.admin, "second", "_dlq.pay"))
		s.createTopic(s.admin, "other")
		s.want(nil, failAll(ctx, s.admin, "unrelated", "other"))
		s.createTopic(s.admin, "later", toOrders)
		s.want(nil, s.delayVia(s.admin, "later", "never"))
		time.Sleep(3 * time.Second)
		copies := []string{"_dlq.pay", wire.RetryTopic("pay", "orders"), "_dlq.second", "later", "later.invalid"}
		for _, name := range []string{ // as older clients leave them
			wire.RetryTopic("no.letters", "orders"), "_dlq.no-retries",
			wire.RetryTopic("team/old", "orders"), wire.DeadLetterTopic("team/old"),
		} {
			s.createTopic(s.admin, name)
			copies = append(copies, name)
		}
		s.addRules(allowance("alice", wire.OpAll, "*"), allowance("alice", wire.OpAll, wire.DeadLetterTopic("team/old")))
		s.wantReads(wire.CodeOK, copies...)

		parked := make(chan wire.Code)
		go func() { parked <- s.fetchCode(s.aliceConn(), "_dlq.pay", 20*time.Second) }()
		time.Sleep(time.Second)
		rule := denial("alice", wire.OpAll, "orders")
		s.addRules(rule)
		s.wantReads(wire.CodeDenied, copies...)
		s.wantReads(wire.CodeOK, "other", "_dlq.unrelated", wire.RetryTopic("unrelated", "other"))
		s.failOrders(1)
		s.want(wire.CodeDenied, <-parked)
		for _, route := range []string{"records", "value", "fetch", "dead-letters"} {
			s.web(1, "alice").get(route+"?topic=_dlq.pay&offset=0", 403)
		}

		s.want(nil, s.admin.DeleteACLs(ctx, rule))
		s.wantReads(wire.CodeOK, copies...)
	})
}

func TestDenialCoversCopiesThatOutliveTheirRoute(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.createTopic(s.admin, "former", toOrders)
		s.createTopic(s.admin, "later", toOrders)
		for _, name := range []string{"later.invalid", "_dlq.old", wire.RetryTopic("old", "orders")} {
			s.createTopic(s.admin, name)
		}
		s.purgeTopic("later")
		s.purgeTopic(wire.RetryTopic("old", "orders"))
		s.want(nil, s.admin.AlterTopic(ctx, "former", client.TopicChange{Unset: []string{"delay.target"}}))
		s.addRules(allowance("alice", wire.OpRead, "*"), allowance("alice", wire.OpRead, "_dlq.old"),
			denial("alice", wire.OpRead, "orders"))
		s.wantReads(wire.CodeDenied, "former", "later.invalid", "_dlq.old")

		s.purgeTopic("former")
		s.createTopic(s.admin, "former")
		s.wantReads(wire.CodeOK, "former")
	})
}

func TestConsoleWithholdsWhatCommandsDo(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.failOrders(1)
		p, err := s.admin.NewTxnProducer(ctx, "payroll", client.TxnOptions{})
		s.want(nil, err)
		defer p.Close()
		s.want(nil, p.Begin())
		_, err = p.Produce(ctx, client.Record{Topic: "orders"})
		s.want(nil, err)
		mayDescribe := func(kind wire.ResourceType, name string) {
			s.addRules(wire.ACL{Principal: "alice", Op: wire.OpDescribe, Type: kind, Name: name})
		}
		alice := s.web(1, "alice")

		mayDescribe(wire.ResourceTopic, "orders")
		alice.get("partitions?topic=orders", 200, `"directory":""`)
		mayDescribe(wire.ResourceCluster, "")
		alice.get("transactions", 200, "!payroll", `"total":0`)
		alice.get("groups", 200, "!pay", `"total":0`)
		alice.get("group?group=pay", 403)
		alice.get("topic-groups?topic=orders", 200, "!pay")
		alice.get("dead-letter-topics", 200, "!pay")

		mayDescribe(wire.ResourceGroup, "pay")
		mayDescribe(wire.ResourceTxnID, "payroll")
		alice.get("transactions", 200, "payroll", "orders/0")
		alice.get("group?group=pay", 200, "orders")
		alice.get("dead-letter-topics", 200, "_dlq.pay")

		s.addRules(allowance("alice", wire.OpRead, "*"), denial("alice", wire.OpAll, "orders"))
		alice.get("transactions", 200, "payroll", "!orders")
		alice.get("group?group=pay", 200, "!orders", "!history")
		alice.get("topics", 200, "!orders")

		s.createTopic(s.admin, "_audit.old", wire.Setting{Key: "mirror.role", Value: "sealed"})
		for _, route := range []string{"records", "value", "fetch", "dead-letters"} {
			alice.get(route+"?topic=_audit.old&offset=0", 403)
		}
	})
}

func TestDeniedUserCannotGiveACopyAnOrigin(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.createTopic(s.admin, "gone.invalid", wire.Setting{Key: "retention.age", Value: "none"})
		s.createTopic(s.admin, "ordinary.invalid")
		s.addRules(allowance("alice", wire.OpAll, "*"), denial("alice", wire.OpAll, "orders"))
		time.Sleep(time.Second)

		s.createTopic(s.alice, "mine")
		s.createTopic(s.alice, "gone", wire.Setting{Key: "delay.target", Value: "mine"})
		s.wantReads(wire.CodeDenied, "gone.invalid")
		s.wantUnknownOrigins(1)

		s.addRules(allowance("alice", wire.OpRead, "gone.invalid"))
		s.wantReads(wire.CodeOK, "gone.invalid", "ordinary.invalid")
		s.wantUnknownOrigins(0)
	})
}

func (s *secured) wantUnknownOrigins(want int) {
	s.t.Helper()
	health, err := s.admin.Health(s.t.Context())
	if got := strings.Count(fmt.Sprint(health), "origin_unknown"); err != nil || got != want {
		s.t.Errorf("got %+v, %v; want %d topics of unknown origin", health, err, want)
	}
}

// Such a handler creates its dead-letter topic first, as older clients and those below level 3 do.
func TestHandlerThatCreatesItsTopicsMayHaveOtherDenials(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		for _, kind := range []wire.ResourceType{wire.ResourceTopic, wire.ResourceGroup, wire.ResourceTxnID} {
			s.addRules(wire.ACL{Principal: "alice", Op: wire.OpAll, Type: kind, Name: "*"})
		}
		s.addRules(denial("alice", wire.OpAll, "salaries"))
		s.want(nil, s.produce(s.admin, 1))
		s.want(nil, failAll(ctx, s.alice, "g.0123456789ab", "orders"))
		s.wantReads(wire.CodeOK, "_dlq.g.0123456789ab")
	})
}

// Without logins, as under an older version, nothing is recorded for such a group.
func TestOldDeadLettersShowTheirOrigin(t *testing.T) {
	const mixed, harmless, bare = "a.0123456789ab", "b.0123456789ab", "c.0123456789ab"
	file, logins := testca.Write(t, t.TempDir(), "password", []byte(canary), 0o600), false
	synctest.Test(t, func(t *testing.T) {
		s := &secured{t: t, Cluster: testcluster.Start(t, 1, func(c *broker.Config, _ *broker.Env) {
			if logins {
				c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", file, true
			}
		})}
		anonymous, err := client.New(client.Options{Servers: s.Addrs(), Dialer: s.Net})
		s.want(nil, err)
		s.admin = anonymous
		for _, topic := range []string{"other", "orders"} {
			s.createTopic(s.admin, topic)
			s.want(nil, s.delayVia(s.admin, topic, "0"))
			s.want(nil, failAll(t.Context(), s.admin, mixed, topic))
		}
		s.want(nil, failAll(t.Context(), s.admin, harmless, "other"))
		s.want(nil, failAll(t.Context(), s.admin, bare, "orders"))
		s.purgeTopic(wire.RetryTopic(mixed, "orders"))
		s.purgeTopic(wire.RetryTopic(harmless, "other"))
		s.purgeTopic(wire.RetryTopic(bare, "orders"))
		s.addRules(allowance("alice", wire.OpAll, "*"), denial("alice", wire.OpAll, "orders"))
		anonymous.Close()

		s.Stop(1)
		logins = true
		s.Restart()
		s.admin = s.client("admin")
		s.want(nil, s.admin.CreateUser(t.Context(), wire.User{Name: "alice"}, canary))
		s.createTopic(s.client("alice"), wire.RetryTopic(bare, "other")) // it must not pass for the only origin
		for range 2 {
			s.wantReads(wire.CodeDenied, wire.DeadLetterTopic(mixed), wire.DeadLetterTopic(bare))
			time.Sleep(3 * time.Second)
		}
		s.wantReads(wire.CodeOK, wire.DeadLetterTopic(harmless))
		s.wantUnknownOrigins(0)
	})
}

func TestDeadLettersGainASourceUnobserved(t *testing.T) {
	file, logins := testca.Write(t, t.TempDir(), "password", []byte(canary), 0o600), true
	synctest.Test(t, func(t *testing.T) {
		s := &secured{t: t, Cluster: testcluster.Start(t, 1, func(c *broker.Config, _ *broker.Env) {
			if logins {
				c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", file, true
			}
		})}
		restart := func(withLogins bool) {
			s.admin.Close()
			s.Stop(1)
			logins = withLogins
			s.Restart()
		}
		s.admin = s.client("admin")
		s.want(nil, s.admin.CreateUser(t.Context(), wire.User{Name: "alice"}, canary))
		s.addRules(allowance("alice", wire.OpAll, "*"), denial("alice", wire.OpAll, "orders"))
		for _, group := range []string{"no-logins", "rollback", "harmless"} {
			s.createTopic(s.admin, wire.DeadLetterTopic(group))
			s.createTopic(s.admin, wire.RetryTopic(group, "other"))
		}
		time.Sleep(3 * time.Second)
		s.wantReads(wire.CodeOK, "_dlq.no-logins", "_dlq.rollback")

		_, err := s.admin.Operator().RequireLogins(t.Context(), false)
		s.want(nil, err)
		restart(false)
		s.admin, err = client.New(client.Options{Servers: s.Addrs(), Dialer: s.Net})
		s.want(nil, err)
		s.createTopic(s.admin, wire.RetryTopic("no-logins", "orders"))
		s.purgeTopic(wire.RetryTopic("no-logins", "orders"))
		p, err := s.admin.NewProducer(client.ProducerOptions{})
		s.want(nil, err)
		headers := []wire.Header{{Key: []byte("teralog.topic"), Value: []byte("orders")}} // as after a rollback
		_, err = p.Produce(t.Context(), client.Record{Topic: "_dlq.rollback", Headers: headers})
		s.want(nil, err)
		p.Close()

		restart(true)
		s.admin = s.client("admin")
		s.wantReads(wire.CodeDenied, "_dlq.no-logins")
		s.wantReads(wire.CodeOK, "_dlq.harmless")
		time.Sleep(3 * time.Second)
		s.wantReads(wire.CodeDenied, "_dlq.rollback")
	})
}
