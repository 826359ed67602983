package integration

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const everyPassword = "secret"

func salted(salt []byte) []byte {
	key, _ := pbkdf2.Key(sha256.New, everyPassword, salt, 4096, sha256.Size)
	return key
}

func upsert(user string) *protocol.AlterUsersRequest {
	salt := make([]byte, 16)
	return &protocol.AlterUsersRequest{Upserts: []protocol.CredentialUpsert{{Name: user, Mechanism: 1, Iterations: 4096, Salt: salt, SaltedPassword: salted(salt)}}}
}

func (c *kafkaClient) alterUser(req *protocol.AlterUsersRequest) protocol.Code {
	return call[protocol.AlterUsersResponse](c, protocol.AlterUserSCRAMCredentials, req).Results[0].Code
}

// logInAs runs SCRAM-SHA-256.
func (c *kafkaClient) logInAs(user string) *kafkaClient {
	step := func(token string) string {
		resp := call[protocol.SASLAuthenticateResponse](c, protocol.SASLAuthenticate, &protocol.SASLAuthenticateRequest{Token: []byte(token)})
		c.expect(resp.Message, "")
		return string(resp.Token)
	}
	mac := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	call[protocol.SASLHandshakeResponse](c, protocol.SASLHandshake, &protocol.SASLHandshakeRequest{Mechanism: "SCRAM-SHA-256"})
	first := "n=" + user + ",r=0123456789abcdef"
	challenge := step("n,," + first)
	fields := strings.Split(challenge, ",")
	salt, _ := base64.StdEncoding.DecodeString(fields[1][2:])
	final, key := "c=biws,"+fields[0], mac(salted(salt), "Client Key")
	stored := sha256.Sum256(key)
	subtle.XORBytes(key, key, mac(stored[:], first+","+challenge+","+final))
	step(final + ",p=" + base64.StdEncoding.EncodeToString(key))
	return c
}

// asAdmin runs f on a broker with logins. native sends a native request as the admin.
func asAdmin(t *testing.T, f func(cluster *testcluster.Cluster, c *kafkaClient, native func(req, resp wire.Message))) {
	password := testca.Write(t, t.TempDir(), "password", []byte(everyPassword), 0o600)
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		conn, err := rpc.Dial(c.Context(), cluster.Net, testcluster.Addr(1), rpc.DialOptions{Credentials: &wire.Credentials{User: "admin", Password: everyPassword}})
		c.expect(err, nil)
		defer conn.Close()
		f(cluster, c.logInAs("admin"), func(req, resp wire.Message) { c.expect(conn.Do(c.Context(), req, resp), nil) })
	}, func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
	})
}

func TestSCRAMUsers(t *testing.T) {
	asAdmin(t, func(cluster *testcluster.Cluster, c *kafkaClient, native func(req, resp wire.Message)) {
		remove := func(user string, mechanism int8) protocol.Code {
			return c.alterUser(&protocol.AlterUsersRequest{Deletions: []protocol.CredentialDeletion{{Name: user, Mechanism: mechanism}}})
		}
		weak := upsert("u")
		weak.Upserts[0].Iterations = 1
		c.expect(c.alterUser(weak), protocol.UnacceptableCredential)
		native(&wire.AlterUserRequest{Action: wire.UserCreate, User: wire.User{Name: "kept", Tenant: "shop"}}, new(wire.AlterUserResponse))
		for _, user := range []string{"u", "kept"} {
			c.expect(c.alterUser(upsert(user)), protocol.OK)
			session := dialKafka(c.T, cluster, 1).logInAs(user)
			listed := call[protocol.DescribeUsersResponse](c, protocol.DescribeUserSCRAMCredentials, &protocol.DescribeUsersRequest{}).Users
			c.expect([]any{len(listed), listed[1].Credentials}, "[2 [{1 4096}]]")
			c.expect([]any{remove(user, 3), remove(user, 2), remove(user, 1)}, []any{protocol.UnsupportedSASLMechanism, protocol.ResourceNotFound, protocol.OK})
			time.Sleep(3 * time.Second)
			session.expectClosed()
		}
		c.expect(c.alterUser(&protocol.AlterUsersRequest{Deletions: []protocol.CredentialDeletion{{Name: "admin", Mechanism: 1}, {Name: "admin", Mechanism: 2}}}), protocol.InvalidRequest)
		var users wire.ListUsersResponse
		native(&wire.ListUsersRequest{}, &users)
		c.expect(users.Users[1:], []wire.User{{Name: "kept", Tenant: "shop"}})
	})
}

var clusterDenial = regexp.MustCompile(`"Code":31\b`)

// denies returns a function that reports whether a client may not make a request.
func denies[R any](key protocol.Key, req any) func(*kafkaClient) bool {
	return func(c *kafkaClient) bool {
		text, _ := json.Marshal(call[R](c, key, req))
		return clusterDenial.Match(text)
	}
}

func TestAdministrationIsAuthorizedAndAudited(t *testing.T) {
	configures := func(setting string) func(*kafkaClient) bool {
		return func(c *kafkaClient) bool {
			return c.configure(brokerResource, "", setting) == protocol.ClusterAuthorizationFailed
		}
	}
	requests := map[wire.Op][]func(*kafkaClient) bool{
		wire.OpDescribe: {
			denies[protocol.DescribeLogDirsResponse](protocol.DescribeLogDirs, &protocol.DescribeLogDirsRequest{}),
			denies[protocol.ListReassignmentsResponse](protocol.ListPartitionReassignments, &protocol.ListReassignmentsRequest{}),
			denies[protocol.DescribeUsersResponse](protocol.DescribeUserSCRAMCredentials, &protocol.DescribeUsersRequest{}),
			denies[protocol.DescribeQuorumResponse](protocol.DescribeQuorum, &protocol.DescribeQuorumRequest{}),
		},
		wire.OpDescribeConfigs: {
			denies[protocol.ListConfigResourcesResponse](protocol.ListConfigResources, &protocol.ListConfigResourcesRequest{}),
			denies[protocol.DescribeClientQuotasResponse](protocol.DescribeClientQuotas, &protocol.DescribeClientQuotasRequest{}),
			denies[protocol.DescribeConfigsResponse](protocol.DescribeConfigs, &protocol.DescribeConfigsRequest{Resources: []protocol.ConfigQuery{{Type: brokerResource}}}),
		},
		wire.OpAlterConfigs: {
			configures("log.retention.ms=5000"), configures("follower.replication.throttled.rate=7000"),
			denies[protocol.AlterClientQuotasResponse](protocol.AlterClientQuotas, quotaRequest(protocol.QuotaOp{Key: wire.FetchRate, Value: 9000}, slowClient)),
		},
		wire.OpAlterOnly: {
			denies[protocol.AlterUsersResponse](protocol.AlterUserSCRAMCredentials, upsert("new")),
			denies[protocol.AlterReassignmentsResponse](protocol.AlterPartitionReassignments, &protocol.AlterReassignmentsRequest{Topics: inTopic(protocol.Reassignment{Replicas: []int32{1}})}),
			denies[protocol.AlterReplicaLogDirsResponse](protocol.AlterReplicaLogDirs, &protocol.AlterReplicaLogDirsRequest{Dirs: []protocol.LogDirMoves{{Topics: inTopic[int32](0)}}}),
			denies[protocol.ElectLeadersResponse](protocol.ElectLeaders, &protocol.ElectLeadersRequest{}),
			denies[protocol.UpdateFeaturesResponse](protocol.UpdateFeatures, &protocol.UpdateFeaturesRequest{}),
			denies[protocol.WriteTxnMarkersResponse](protocol.WriteTxnMarkers, &protocol.WriteTxnMarkersRequest{Markers: []protocol.TxnMarker{{Topics: inTopic[int32](0)}}}),
			denies[protocol.MembershipResponse](protocol.AddRaftVoter, &protocol.AddVoterRequest{}),
			denies[protocol.MembershipResponse](protocol.RemoveRaftVoter, &protocol.RemoveVoterRequest{}),
			denies[protocol.MembershipResponse](protocol.UnregisterBroker, &protocol.UnregisterBrokerRequest{}),
		},
	}
	implied := map[wire.Op]wire.Op{wire.OpAlterOnly: wire.OpDescribe, wire.OpAlterConfigs: wire.OpDescribeConfigs}
	shown := map[wire.Op]int{wire.OpDescribe: 1 << 8, wire.OpAlterOnly: 1<<7 | 1<<8}
	asAdmin(t, func(cluster *testcluster.Cluster, admin *kafkaClient, native func(req, resp wire.Message)) {
		admin.create()
		newTxnClient(admin)
		for granted := range requests {
			user := granted.String()
			admin.alterUser(upsert(user))
			native(&wire.AlterACLsRequest{Add: []wire.ACL{
				{Principal: user, Type: wire.ResourceCluster, Op: granted}, {Principal: user, Type: wire.ResourceTopic, Name: "t", Op: wire.OpWrite},
			}}, new(wire.AlterACLsResponse))
			c := dialKafka(admin.T, cluster, 1).logInAs(user)
			for needed, all := range requests {
				for n, denied := range all {
					if denied(c) == (needed == granted || needed == implied[granted]) {
						c.Errorf("request %d for %v is judged wrongly for a user with %v", n, needed, granted)
					}
				}
			}
			c.expect(call[protocol.DescribeClusterResponse](c, protocol.DescribeCluster, &protocol.DescribeClusterRequest{Operations: true, EndpointType: 1}).Operations, shown[granted])
			c.expect(call[protocol.MetadataResponse](c, protocol.Metadata, &protocol.MetadataRequest{TopicOperations: true}).Topics[0].Operations, 1<<4|1<<8)
			c.expect(call[protocol.ListTransactionsResponse](c, protocol.ListTransactions, &protocol.ListTransactionsRequest{MinAgeMillis: -1}).Transactions, "[]")
			producers := call[protocol.DescribeProducersResponse](c, protocol.DescribeProducers, &protocol.DescribeProducersRequest{Topics: inTopic[int32](0)})
			c.expect(producers.Topics[0].Partitions[0].Code, protocol.TopicAuthorizationFailed)
		}
		var trail wire.ReadAuditResponse
		native(&wire.ReadAuditRequest{From: -1}, &trail)
		for _, pattern := range []string{"alter-configs.*topic.defaults.*=5000", "alter-configs.*cluster.set.*to 7000", "alter-configs.*quota.set.*slow.*=9000", "alter-only.*user.create.*new"} {
			if !regexp.MustCompile(pattern).Match(trail.Lines) {
				admin.Errorf("no audit record matches %s", pattern)
			}
		}
	})
}
