package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/internal/auth/bearer"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// withListeners takes a value of kafka-listener, in which {n} stands for the node.
func withListeners(value string) testcluster.Option {
	return func(c *broker.Config, _ *broker.Env) {
		if err := c.Set("kafka-listener", strings.ReplaceAll(value, "{n}", fmt.Sprint(c.Node))); err != nil {
			panic(err)
		}
	}
}

// dialListener uses TLS unless secure is nil.
func dialListener(t *testing.T, cluster *testcluster.Cluster, node int32, port int, secure *tls.Config) *kafkaClient {
	var conn net.Conn = must(cluster.Net.DialContext(t.Context(), "tcp", fmt.Sprintf("node%d:%d", node, port)))
	socket := conn
	t.Cleanup(func() { socket.Close() })
	if secure != nil {
		conn = tls.Client(conn, secure)
	}
	return &kafkaClient{T: t, conn: conn}
}

func TestKafkaAddressesBelongToTheListener(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, first *kafkaClient) {
		first.create()
		topic := first.describe()
		leader := topic.Partitions[0].Leader
		f := func(port int, name, format string) {
			c := dialListener(first.T, cluster, leader%3+1, port, nil)
			check := func(node int32, host string, port int32) {
				c.Helper()
				c.expect(fmt.Sprint(host, ":", port), fmt.Sprintf(format, node))
			}
			checkAll := func(all []protocol.Broker, want int) {
				c.Helper()
				c.expect(len(all), want)
				for _, b := range all {
					check(b.Node, b.Host, b.Port)
				}
			}
			var listed []protocol.Broker
			cluster.Await("all brokers in the metadata", func() bool {
				listed = call[protocol.MetadataResponse](c, protocol.Metadata, &protocol.MetadataRequest{}).Brokers
				return len(listed) >= 3
			})
			checkAll(listed, 3)

			described := call[protocol.DescribeClusterResponse](c, protocol.DescribeCluster, &protocol.DescribeClusterRequest{EndpointType: 1, Fenced: true})
			c.expect(len(described.Brokers), 3)
			for _, b := range described.Brokers {
				check(b.Node, b.Host, b.Port)
			}

			for _, req := range []*protocol.FindCoordinatorRequest{{Key: "g"}, {Key: "txn", Type: 1}} {
				var found *protocol.FindCoordinatorResponse
				cluster.Await("a coordinator", func() bool {
					found = call[protocol.FindCoordinatorResponse](c, protocol.FindCoordinator, req)
					return found.Code == protocol.OK
				})
				check(found.Node, found.Host, found.Port)
			}

			quorum := call[protocol.DescribeQuorumResponse](c, protocol.DescribeQuorum, &protocol.DescribeQuorumRequest{})
			c.expect(len(quorum.Nodes), 3)
			for _, n := range quorum.Nodes {
				c.expect(n.Listeners[0].Name, name)
				check(n.Node, n.Listeners[0].Host, int32(n.Listeners[0].Port))
			}

			query := protocol.ConfigQuery{Type: 4, Name: fmt.Sprint(leader%3 + 1), Keys: []string{"advertised.listeners"}}
			configs := call[protocol.DescribeConfigsResponse](c, protocol.DescribeConfigs, &protocol.DescribeConfigsRequest{Resources: []protocol.ConfigQuery{query}})
			c.expect(configs.Results[0].Configs[0].Value, name+"://"+fmt.Sprintf(format, leader%3+1))

			c.sendBatch(-1, batch(0, "v"))
			checkAll(receive[protocol.ProduceResponse](c, newest(protocol.Produce)).Endpoints, 1)
			fetch := fetchFrom(0)
			fetch.Topics[0].ID = topic.ID
			checkAll(c.fetchIn(16, fetch).Endpoints, 1)
		}

		f(9092, "PLAINTEXT", "node%d:9092")
		f(9093, "OUTSIDE", "b%d.example:19093")
		f(9094, "THIRD", "node%d:9094")

		var d wire.DescribeClusterResponse
		first.expect(cluster.Call(1, &wire.DescribeClusterRequest{}, &d), nil)
		first.expect(d.KafkaListeners[3:6], "[{2 default node2:9092} {2 outside b2.example:19093} {2 third node2:9094}]")
	}, withListeners("outside listen=node{n}:9093 advertise=b{n}.example:19093; third listen=node{n}:9094"))
}

func TestKafkaListenerOnSomeBrokers(t *testing.T) {
	lacking := wire.NodeID(3)
	withCluster(t, 3, func(r clusterRig) {
		r.awaitFinding(2, "node 3 lacks the Kafka listener outside")
		inside := dialKafka(r.t, r.Cluster, 1)
		topics := []protocol.NewTopic{{Name: "t", Partitions: 3, Replicas: 3}}
		call[protocol.CreateTopicsResponse](inside, protocol.CreateTopics, &protocol.CreateTopicsRequest{Topics: topics})
		time.Sleep(time.Second)
		ledBy := func(node int32) protocol.PartitionMetadata {
			all := inside.describe().Partitions
			return all[slices.IndexFunc(all, func(p protocol.PartitionMetadata) bool { return p.Leader == node })]
		}
		here, there := ledBy(1), ledBy(3)
		outside := dialListener(r.t, r.Cluster, 1, 9093, nil)
		outside.expect(len(call[protocol.MetadataResponse](outside, protocol.Metadata, &protocol.MetadataRequest{}).Brokers), 2)
		outside.expect(outside.describe().Partitions[there.Partition].Code, protocol.LeaderNotAvailable)

		// Neither a hint nor a preferred replica names the broker that the client cannot reach.
		named := func(c *kafkaClient, p protocol.PartitionMetadata, offset int64, rack string) []int32 {
			req := fetchFrom(offset)
			req.Rack, req.MaxWaitMillis = rack, 0
			at := &req.Topics[0].Partitions[0]
			at.Partition, at.LeaderEpoch = p.Partition, p.LeaderEpoch
			result := c.fetchIn(12, req).Topics[0].Partitions[0]
			return []int32{result.PreferredReplica, max(result.Leader.Node, 0)}
		}
		inside.expect(named(inside, here, 0, "3"), "[3 0]")
		outside.expect(named(outside, here, 0, "3"), "[-1 0]")
		outside.expect(named(outside, here, 0, "2"), "[2 0]")
		inside.expect(named(inside, there, 7, "1"), "[3 0]")
		outside.expect(named(outside, there, 7, "1"), "[-1 0]")
		inside.expect(named(inside, there, 0, ""), "[-1 3]")
		outside.expect(named(outside, there, 0, ""), "[-1 0]")

		lacking = wire.NoNode
		r.Stop(3)
		r.Restart(3)
		r.Await("the listener is on all brokers", func() bool {
			return len(call[protocol.MetadataResponse](outside, protocol.Metadata, &protocol.MetadataRequest{}).Brokers) == 3
		})
		outside.expect(r.reports(2, "listener_missing"), false)
	}, withKafka, func(c *broker.Config, env *broker.Env) {
		if c.Rack = fmt.Sprint(c.Node); c.Node != lacking {
			withListeners("outside listen=node{n}:9093")(c, env)
		}
	})
}

func TestKafkaListenersAreProbed(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.awaitFinding(1, "node 2 is demoted: no other voter can connect")
		r.awaitFinding(1, "its Kafka listener outside at wrong:9093 is unreachable")
	}, withKafka, withListeners("outside listen=node{n}:9093"), func(c *broker.Config, _ *broker.Env) {
		if c.Node == 2 {
			c.KafkaListeners[0].Advertise = "wrong:9093"
		}
	})
}

func TestKafkaListenersHaveSeparateLimits(t *testing.T) {
	withLogins(t, 1, func(_ context.Context, s *secured) {
		served := func(port int) {
			s.t.Helper()
			c := dialListener(s.t, s.Cluster, 1, port, nil)
			call[protocol.APIVersionsResponse](c, protocol.APIVersions, &protocol.APIVersionsRequest{})
		}
		served(9093)
		served(9093)
		dialListener(s.t, s.Cluster, 1, 9093, nil).expectClosed() // too many pending logins
		for range 16 {
			served(9094)
		}
		dialListener(s.t, s.Cluster, 1, 9094, nil).expectClosed() // max-connections
		served(9092)
		for listener, want := range map[string]string{"default": "0 1", "logins": "1 2", "open": "1 16"} {
			metric := func(name string) float64 {
				return s.web(1, "admin").metric("teralog_kafka_listener_"+name, fmt.Sprintf("listener=%q", listener))
			}
			if got := fmt.Sprint(metric("connections_rejected_total"), metric("requests_total")); got != want {
				s.t.Errorf("%s: got %s rejections and requests, want %s", listener, got, want)
			}
		}
	}, withKafka, withListeners("logins listen=node1:9093; open listen=node1:9094 anonymous"), func(c *broker.Config, _ *broker.Env) { c.MaxConnections = 16 })
}

// whoAmI returns the user that a denial names, "allowed", or "closed".
func (c *kafkaClient) whoAmI() string {
	h := newest(protocol.CreateTopics)
	c.send(h, &protocol.CreateTopicsRequest{ValidateOnly: true, Topics: []protocol.NewTopic{{Name: "probe", Partitions: 1, Replicas: -1}}})
	frame, err := c.readFrame()
	if err != nil {
		return "closed"
	}
	h.CorrelationID = c.received
	c.received++
	var resp protocol.CreateTopicsResponse
	c.expect(protocol.DecodeResponse(frame, h, &resp), nil)
	if resp.Topics[0].Code == protocol.OK {
		return "allowed"
	}
	_, text, _ := strings.Cut(resp.Topics[0].Message, "user ")
	user, _, _ := strings.Cut(text, " lacks")
	return user
}

func (c *kafkaClient) handshake(mechanism string) *protocol.SASLHandshakeResponse {
	c.Helper()
	return call[protocol.SASLHandshakeResponse](c, protocol.SASLHandshake, &protocol.SASLHandshakeRequest{Mechanism: mechanism})
}

func (c *kafkaClient) authenticate(message string) protocol.Code {
	c.Helper()
	return call[protocol.SASLAuthenticateResponse](c, protocol.SASLAuthenticate, &protocol.SASLAuthenticateRequest{Token: []byte(message)}).Code
}

func TestKafkaListenersOfferTheirOwnLogins(t *testing.T) {
	dir, ca, partners := t.TempDir(), testca.New(t), testca.New(t)
	cert, key := ca.Issue(x509.Certificate{}).Write(dir, "tls")
	clientCA, partnerCA := testca.Write(t, dir, "ca.crt", ca.PEM(), 0o644), testca.Write(t, dir, "partners.crt", partners.PEM(), 0o644)

	const all = "SCRAM-SHA-256 SCRAM-SHA-512 PLAIN OAUTHBEARER"
	// Each login gives a user, "closed", or "-" for a mechanism that is refused.
	cases := []struct{ options, mechanisms, nothing, certificate, partner, plain, token string }{
		{"", "SCRAM-SHA-256 SCRAM-SHA-512 OAUTHBEARER", "closed", "", "", "-", "ann"},
		{"allow-insecure-auth", "SCRAM-SHA-256 SCRAM-SHA-512 OAUTHBEARER", "closed", "", "", "-", "ann"},
		{"allow-insecure-auth sasl=plain", "PLAIN", "closed", "", "", "alice", "-"},
		{"anonymous", "", "ANONYMOUS", "", "", "-", "-"},
		{"anonymous allow-insecure-auth sasl=plain,oauthbearer", "PLAIN OAUTHBEARER", "ANONYMOUS", "", "", "alice", "ann"},
		{"tls", all, "closed", "carol", "closed", "alice", "ann"},
		{"tls client-certs=none", all, "closed", "closed", "closed", "alice", "ann"},
		{"tls client-certs=none sasl=scram-sha-512", "SCRAM-SHA-512", "closed", "closed", "closed", "-", "-"},
		{"tls client-certs=optional", all, "closed", "carol", "closed", "alice", "ann"},
		{"tls client-certs=optional anonymous", all, "ANONYMOUS", "carol", "closed", "alice", "ann"},
		{"tls sasl=none", "", "closed", "carol", "closed", "-", "-"},
		{"tls sasl=none client-ca=" + partnerCA, "", "closed", "closed", "pat", "", ""},
		{"tls sasl=plain client-ca=" + partnerCA, "PLAIN", "closed", "closed", "closed", "", ""},
		{"tls sasl=plain cert-login=true", "PLAIN", "closed", "carol", "closed", "alice", "-"},
		{"tls cert-login=false sasl=plain", "PLAIN", "closed", "closed", "closed", "alice", "-"},
		{"tls cert-login=false anonymous sasl=none", "", "closed", "ANONYMOUS", "closed", "-", "-"},
	}
	var setting string
	for i, c := range cases {
		setting += fmt.Sprintf("l%d listen=node1:%d %s;", i, 9100+i, c.options)
	}
	withSignOn(t, 1, func(_ context.Context, r signOnRig) {
		// With one cache, a client offers each listener the session that it had with the one before.
		clientOf := func(issuer *testca.CA, name string) *tls.Config {
			config := &tls.Config{RootCAs: ca.Pool(), ServerName: "broker", ClientSessionCache: tls.NewLRUClientSessionCache(1)}
			if issuer != nil {
				pair := issuer.Issue(x509.Certificate{Subject: pkix.Name{CommonName: name}}).TLS()
				config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
			}
			return config
		}
		nobody, carol, pat := clientOf(nil, ""), clientOf(ca, "carol"), clientOf(partners, "pat")
		for i, c := range cases {
			dial := func(as *tls.Config) *kafkaClient {
				if !strings.HasPrefix(c.options, "tls") {
					as = nil
				}
				return dialListener(r.t, r.Cluster, 1, 9100+i, as)
			}
			expect := func(login, want string, try func() string) {
				if want == "" {
					return
				}
				if got := try(); got != want {
					r.t.Errorf("%q with %s: got %s, want %s", c.options, login, got, want)
				}
			}
			bySASL := func(mechanism, message string) func() string {
				return func() string {
					k := dial(carol)
					resp := k.handshake(mechanism)
					k.expect(strings.Join(resp.Mechanisms, " "), c.mechanisms)
					if resp.Code == protocol.UnsupportedSASLMechanism {
						k.expect(k.authenticate(message), protocol.IllegalSASLState)
						return "-"
					}
					k.authenticate(message)
					return k.whoAmI()
				}
			}
			expect("nothing", c.nothing, func() string { return dial(nobody).whoAmI() })
			expect("a certificate", c.certificate, func() string { return dial(carol).whoAmI() })
			expect("a partner's certificate", c.partner, func() string { return dial(pat).whoAmI() })
			expect("PLAIN", c.plain, bySASL("PLAIN", "\x00alice\x00"+canary))
			expect("a token", c.token, bySASL("OAUTHBEARER", bearer.Message(r.idp.Token("ann", testidp.Claims{"roles": []string{}}, nil))))
			if c.plain == "alice" { // a failed login falls back neither to the certificate nor to ANONYMOUS
				expect("a wrong password", "closed", bySASL("PLAIN", fmt.Sprint("\x00user", i, "\x00wrong")))
			}
		}
	}, withListeners(setting), func(c *broker.Config, _ *broker.Env) { c.TLSCert, c.TLSKey, c.TLSClientCA = cert, key, clientCA })
}

func TestKafkaClientsWithoutALogin(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		dial := func(node int32) *kafkaClient { return dialListener(s.t, s.Cluster, node, 9093, nil) }
		c := dial(1)
		c.expect(c.create().Code, protocol.TopicAuthorizationFailed)
		s.addRules(allowance("ANONYMOUS", wire.OpAll, "t"))
		time.Sleep(time.Second)
		c.expect(c.create().Code, protocol.OK)
		dial(c.describe().Partitions[0].Leader).produce(batch(0, "v"), protocol.OK, 0)
		c.expect(dialKafka(s.t, s.Cluster, 1).whoAmI(), "closed") // the other listener still wants a login

		// The user of a connection never changes, and half a login is none.
		c.expect(c.handshake("PLAIN").Code, protocol.IllegalSASLState)
		c.expect(c.authenticate("\x00admin\x00"+canary), protocol.IllegalSASLState)
		c.expect(c.whoAmI(), "ANONYMOUS")
		half := dial(1)
		half.handshake("SCRAM-SHA-256")
		half.expect(half.authenticate("n,,n=admin,r=nonce"), protocol.OK)
		half.expect(half.whoAmI(), "closed")
		for _, password := range []string{"", canary} {
			named := dial(1)
			named.handshake("PLAIN")
			named.expect(named.authenticate("\x00ANONYMOUS\x00"+password), protocol.SASLAuthenticationFailed)
		}

		time.Sleep(2 * time.Second)
		trail := s.trail()
		has := func(key string, f func(wire.AuditRecord) bool) {
			s.t.Helper()
			if !slices.ContainsFunc(trail[key], func(r wire.AuditRecord) bool { return r.Principal == "ANONYMOUS" && f(r) }) {
				s.t.Errorf("%s: %+v", key, trail[key])
			}
		}
		has("login ", func(r wire.AuditRecord) bool { return r.Mechanism == "anonymous" && r.Outcome == "ok" })
		has("topic.create t", func(r wire.AuditRecord) bool { return r.Outcome == "ok" })

		// A stored user gives its roles to open connections, but never its superuser.
		s.addRules(allowance("role:guests", wire.OpCreate, "probe"))
		s.want(nil, s.admin.CreateUser(ctx, wire.User{Name: "ANONYMOUS"}, canary))
		s.alterRoles("ANONYMOUS", "guests", "")
		time.Sleep(time.Second)
		c.expect(c.whoAmI(), "allowed")
		s.want(nil, s.callAsAdmin(1, &wire.AlterUserRequest{Request: wire.UUID{1}, Action: wire.UserAlter, User: wire.User{Name: "ANONYMOUS", Superuser: true}}))
		time.Sleep(time.Second)
		c.expect(c.whoAmI(), "closed")
		c.expect(dial(2).whoAmI(), "closed")
		var health wire.HealthResponse
		s.want(nil, s.aliceAsMonitor().Do(ctx, &wire.HealthRequest{}, &health))
		c.expect(slices.ContainsFunc(health.Findings, func(f wire.Finding) bool { return f.Kind == "anonymous_refused" }), true)
		withPassword := dial(2)
		withPassword.handshake("PLAIN")
		withPassword.authenticate("\x00ANONYMOUS\x00" + canary)
		c.expect(withPassword.whoAmI(), "allowed")
	}, withKafka, withListeners("open listen=node{n}:9093 anonymous allow-insecure-auth sasl=plain,scram-sha-256"))
}

func (s *secured) aliceAsMonitor() *rpc.Conn {
	s.addRules(wire.ACL{Principal: "alice", Type: wire.ResourceCluster, Op: wire.OpDescribe})
	time.Sleep(time.Second)
	return s.aliceConn()
}

func TestKafkaListenerOptionsWithoutAuth(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, first *kafkaClient) {
		c := dialListener(first.T, cluster, 1, 9093, nil)
		c.expect(c.handshake("PLAIN").Code, protocol.UnsupportedSASLMechanism)
		c.expect(c.whoAmI(), "allowed")
	}, withListeners("open listen=node1:9093 anonymous allow-insecure-auth"))
}
