package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

func TestSecurityQuotaCannotLockOutSuperusers(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTenant, Name: "default", Requests: 1}))
		var err error
		for conn := s.aliceConn(); err == nil; {
			err = conn.Do(ctx, &wire.MetadataRequest{}, &wire.MetadataResponse{})
		}
		s.want(wire.CodeQuota, err)
		s.want(nil, s.callAsAdmin(1, &wire.SetQuotaRequest{Quota: wire.Quota{Scope: wire.QuotaTenant, Name: "default"}}))
	})
}

func TestSecurityAddedPartitionsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, func(c *broker.Config, _ *broker.Env) { c.CreateRate = 2 })
		grow := func(total int32) error {
			return c.Call(1, &wire.AlterTopicRequest{Action: wire.TopicAddPartitions, Name: "t", Partitions: total}, &wire.AlterTopicResponse{})
		}
		if err := errors.Join(c.Call(1, &wire.CreateTopicRequest{Name: "t", Partitions: 1}, &wire.CreateTopicResponse{}), grow(10)); err != nil {
			t.Fatal(err)
		}
		if err := grow(11); !errors.Is(err, wire.CodeQuota) {
			t.Fatalf("got %v, want QUOTA", err)
		}
	})
}

func TestSecurityRemovedACLStaysRemoved(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		deny := wire.ACL{Principal: "alice", Type: wire.ResourceTopic, Name: "ord", Prefixed: true, Op: wire.OpWrite, Deny: true}
		everyone := deny
		everyone.Principal = wire.Wildcard
		s.allow(wire.OpAll)
		s.want(nil, s.admin.CreateACLs(ctx, deny, everyone))
		remove := func(rule wire.ACL, want error) {
			s.want(nil, s.admin.DeleteACLs(ctx, rule))
			s.want(want, s.produce(s.alice, 1))
			s.Kill(1)
			s.Restart()
			s.want(want, s.produce(s.alice, 1))
		}
		remove(deny, wire.CodeDenied)
		remove(everyone, nil)
	})
}

func TestSecurityOnEveryListener(t *testing.T) {
	dir, ca := t.TempDir(), testca.New(t)
	log, err := os.Create(dir + "/log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	config := broker.DefaultConfig()
	config.Auth, config.AllowInsecureAuth, config.AdminPasswordFile = "scram", true, testca.Write(t, dir, "password", []byte(canary), 0o600)
	config.TLSCert, config.TLSKey = ca.Issue(x509.Certificate{}).Write(dir, "broker")
	config.TLSClientCA = testca.Write(t, dir, "ca.crt", ca.PEM(), 0o644)
	config.DataDirs, config.Reserve, config.Listen, config.TLSListen = []string{"data"}, 0, "broker:1", "broker:2"
	config.Tenants = []broker.Tenant{{Name: "shop", Listen: "broker:3"}}
	synctest.Test(t, func(t *testing.T) {
		s := &secured{t: t}
		network := testcluster.Start(t, 1, func(c *broker.Config, env *broker.Env) {
			*c = config
			env.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		}).Net
		f := func(addr string, o rpc.DialOptions, want error) *rpc.Conn {
			t.Helper()
			o.Client = "\x1b[2J\nforged"
			conn, err := rpc.Dial(t.Context(), network, addr, o)
			if err == nil {
				t.Cleanup(conn.Close)
				err = conn.Do(t.Context(), &wire.ListUsersRequest{}, &wire.ListUsersResponse{})
			}
			s.want(want, err)
			return conn
		}
		holder := func(name string) *tls.Config {
			pair := ca.Issue(x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now().Add(5 * time.Second)})
			return &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{pair.TLS()}}
		}
		for _, addr := range []string{"broker:1", "broker:3"} {
			f(addr, rpc.DialOptions{}, wire.CodeUnauthenticated)
			conn := f(addr, rpc.DialOptions{Credentials: &wire.Credentials{User: "admin", Password: canary}}, nil)
			for _, api := range []wire.API{peer.APICommand, peer.APIReplicaFetch, peer.APIWriteMarkers, peer.APIBrokerHeartbeat, peer.APIPullMetadata} {
				s.want(wire.CodeUnsupported, conn.Do(t.Context(), peer.NewRequest(api), peer.NewResponse(api)))
			}
			s.want(wire.CodeUnsupported, conn.Do(t.Context(), &peer.RaftRequest{Answer: true}, peer.NewResponse(peer.APIRaft)))
			again := &wire.AuthenticateRequest{Mechanism: wire.SCRAMSHA256, Message: "n,,n=alice,r=x"}
			s.want(wire.CodeUnauthenticated, conn.Do(t.Context(), again, &wire.AuthenticateResponse{}))
		}
		f("broker:2", rpc.DialOptions{TLS: holder("alice")}, wire.CodeDenied)
		f("broker:2", rpc.DialOptions{TLS: holder("@broker")}, wire.CodeUnauthenticated)
		for password, want := range map[string]error{canary: nil, canary + "x": wire.CodeUnauthenticated} {
			f("broker:2", rpc.DialOptions{TLS: holder("admin"), Credentials: &wire.Credentials{User: "admin", Password: password, Mechanism: wire.SASLPlain}}, want)
		}
		conn := f("broker:2", rpc.DialOptions{TLS: holder("admin")}, nil)
		time.Sleep(6 * time.Second)
		s.want(wire.CodeUnauthenticated, conn.Do(t.Context(), &wire.ListUsersRequest{}, &wire.ListUsersResponse{}))
	})
	if text, _ := os.ReadFile(log.Name()); len(text) == 0 || strings.Contains(string(text), canary) || strings.Contains(string(text), "\x1b") {
		t.Errorf("the log is empty, or has a password or a control character:\n%q", text)
	}
}

func TestSecurityRefusesWeakVerifiers(t *testing.T) {
	withLogins(t, 1, func(_ context.Context, s *secured) {
		for _, weaken := range []func(*wire.Verifier){
			func(v *wire.Verifier) { v.Iterations = wire.MinIterations - 1 },
			func(v *wire.Verifier) { v.Salt = v.Salt[1:] },
			func(v *wire.Verifier) { v.StoredKey = nil },
		} {
			verifiers, err := wire.NewVerifiers(canary)
			s.want(nil, err)
			weaken(&verifiers[0])
			s.want(wire.CodeInvalidRequest, s.callAsAdmin(1, &wire.AlterUserRequest{User: wire.User{Name: "bob"}, Verifiers: verifiers}))
		}
	})
}

func TestSecurityPoolsIsolateTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, func(c *broker.Config, _ *broker.Env) { c.Pool = map[wire.NodeID]string{3: "hot"}[c.Node] })
		for _, pool := range []string{"hot", "none"} {
			req := &wire.CreateTopicRequest{Name: pool, Partitions: 3, Replication: 1, Settings: []wire.Setting{{Key: "pool", Value: pool}}}
			if err := c.Call(1, req, &wire.CreateTopicResponse{}); err != nil {
				t.Fatal(err)
			}
			for _, p := range c.Broker(1).Image().Topic(pool).States {
				if p.HasReplica(3) != (pool == "hot") {
					t.Errorf("pool %s: replicas %v", pool, p.Replicas)
				}
			}
		}
	})
}
