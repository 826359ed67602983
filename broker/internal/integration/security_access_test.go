package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

func TestSecurityConnectionQuotas(t *testing.T) {
	for _, q := range []wire.Quota{{Scope: wire.QuotaUser, Name: "bob", Connections: 2}, {Scope: wire.QuotaTenant, Name: "shop", Connections: 2}} {
		withLogins(t, 1, func(ctx context.Context, s *secured) {
			connect := func(user string, want error) *rpc.Conn {
				s.t.Helper()
				time.Sleep(time.Second)
				c, err := s.dial(wire.Credentials{User: user, Password: canary})
				if err == nil {
					err = c.Do(ctx, &wire.MetadataRequest{}, &wire.MetadataResponse{})
				}
				if !errors.Is(err, want) {
					s.t.Fatalf("%s quota, %s: got %v, want %v", q.Scope, user, err, want)
				}
				return c
			}
			s.want(nil, s.admin.CreateUser(ctx, wire.User{Name: "bob", Tenant: "shop"}, canary))
			s.want(nil, s.admin.SetQuota(ctx, q))
			first := connect("bob", nil)
			connect("bob", nil)
			connect("bob", wire.CodeQuota)
			connect("alice", nil)
			first.Close()
			connect("bob", nil)
			connect("bob", wire.CodeQuota)
			s.want(nil, s.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaTenant, Name: "default", Connections: 1}))
			connect("alice", wire.CodeQuota)
			connect("admin", nil)
		})
	}
}

func TestSecurityAuditsTopicAccess(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		s.allow(wire.OpAll)
		conn := s.aliceConn()
		p, err := s.alice.NewProducer(client.ProducerOptions{})
		s.want(nil, err)
		defer p.Close()
		for _, mode := range []string{"off", "reads", "writes", "on"} {
			topic := "orders-" + mode
			id, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: topic, Partitions: 1, Settings: []wire.Setting{{Key: "audit", Value: mode}}})
			s.want(nil, err)
			for range 3 {
				_, err = p.Produce(ctx, client.Record{Topic: topic, Value: []byte(canary)})
				s.want(nil, err)
			}
			var resp wire.FetchResponse
			at := []wire.FetchPartition{{Topic: id, Epoch: -1, LastEpoch: -1, MaxBytes: 1000}}
			if err := conn.Do(ctx, &wire.FetchRequest{Replica: -1, MaxBytes: 1000, Partitions: at}, &resp); err != nil || resp.Partitions[0].Next != 3 {
				s.t.Fatalf("fetch: %+v, %v", resp, err)
			}
			time.Sleep(2 * time.Second)
			trail := s.trail()
			for _, action := range []string{"read", "write"} {
				var got, want int64
				if mode == "on" || mode == action+"s" {
					want = int64(resp.Partitions[0].Bytes)
				}
				for _, r := range trail[action+" "+topic] {
					if got += r.Bytes; r.Principal != "alice" || r.Outcome != "ok" {
						s.t.Errorf("audit=%s: %+v", mode, r)
					}
				}
				if got != want {
					s.t.Errorf("audit=%s: %s of %d bytes recorded, want %d", mode, action, got, want)
				}
			}
		}
	})
}

func TestSecurityPeerCertificates(t *testing.T) {
	dir, ca := t.TempDir(), testca.New(t)
	issue := func(nodes ...int) testca.Pair {
		c := x509.Certificate{DNSNames: []string{"node1", "node2", "node3"}}
		for _, n := range nodes {
			c.URIs = append(c.URIs, &url.URL{Scheme: "teralog", Host: "node", Path: fmt.Sprint("/", n)})
		}
		return ca.Issue(c)
	}
	authority, password := testca.Write(t, dir, "ca.crt", ca.PEM(), 0o644), testca.Write(t, dir, "password", []byte(canary), 0o600)
	pairs := map[wire.NodeID]testca.Pair{1: issue(1), 2: issue(2), 3: issue(3)}
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.Start(t, 3, func(c *broker.Config, _ *broker.Env) {
			c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth, c.PeerCA = "scram", password, true, authority
			c.TLSCert, c.TLSKey = pairs[c.Node].Write(dir, fmt.Sprint("node", c.Node))
		})
		wantError := func(err error, text string) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("got %v, want an error with %q", err, text)
			}
		}
		// call sends a request to node 1, expecting the certificate of the given node.
		call := func(own testca.Pair, expected wire.NodeID, req wire.Message) error {
			config := certs.BoundTo(&tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{own.TLS()}}, expected)
			conn, err := rpc.Dial(t.Context(), cluster.Net, testcluster.PeerAddr(1), rpc.DialOptions{TLS: config, Software: build.Software()})
			if err != nil {
				return err
			}
			defer conn.Close()
			return conn.Do(t.Context(), req, peer.NewResponse(req.API()))
		}
		introduce := peer.NewRequest(peer.APIIntroduce)
		if err := call(pairs[2], 1, introduce); err != nil {
			t.Error(err)
		}
		wantError(call(pairs[2], 1, &peer.ReplicaFetchRequest{Replica: 3}), "node 2 cannot act as node 3")
		wantError(call(pairs[2], 3, introduce), "belongs to node 1, not node 3")
		if call(issue(), 1, introduce) == nil || call(issue(2, 3), 1, introduce) == nil {
			t.Error("a certificate that names no single node was accepted")
		}
		cluster.Stop(3)
		pairs[3] = pairs[2]
		wantError(cluster.TryRestart(3), "belongs to node 2, not node 3")
	})
}
