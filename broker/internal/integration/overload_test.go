package integration

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// briefOverloads each set up the topic "t" so that ten writes a second meet refusals.
var briefOverloads = map[string]func(*testcluster.Cluster, *kafkaClient){
	"slow disk": func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		until := time.Now().Add(8 * time.Second)
		cluster.Disk(1).BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && strings.Contains(op.Name, "topics/t/") {
				time.Sleep(time.Until(until))
			}
			return nil
		})
	},
	"topic quota": func(_ *testcluster.Cluster, c *kafkaClient) {
		c.expect(c.create("quota.requests", "2").Message, "")
	},
}

// sarama's defaults are three retries, 100 ms apart. With acks=0 there is none.
func TestBriefOverloadSlowsClientsThatGiveUp(t *testing.T) {
	const records = 200
	for name, begin := range briefOverloads {
		for _, acks := range []int16{1, 0} {
			t.Run(fmt.Sprint(name, ", acks=", acks), func(t *testing.T) {
				onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
					begin(cluster, c)
					c.introduce("sarama")
					for n := range records {
						topics := inTopic(protocol.ProducePartition{Records: batch(int32(n), "v")})
						req := &protocol.ProduceRequest{Acks: acks, TimeoutMillis: 10_000, Topics: topics}
						for attempt := 0; ; attempt++ {
							c.send(newest(protocol.Produce), req)
							time.Sleep(100 * time.Millisecond)
							if acks == 0 {
								break
							}
							r := receive[protocol.ProduceResponse](c, newest(protocol.Produce)).Topics[0].Partitions[0]
							if r.Code == protocol.OK {
								break
							}
							if attempt == 3 || name == "topic quota" {
								c.Fatalf("record %d is refused: %s", n, r.Message)
							}
						}
					}
					time.Sleep(2 * time.Minute)
					id := wire.PartitionID{Topic: cluster.Broker(1).Image().Topic("t").ID}
					c.expect(cluster.Broker(1).Set().Replica(id).View().End, records)
				})
			})
		}
	}
}

// slowPasswords makes each check of a password take d, and counts them. The check begins by reading the clock.
func slowPasswords(d time.Duration, checks *atomic.Int64) testcluster.Option {
	return func(_ *broker.Config, env *broker.Env) {
		now := env.Now
		env.Now = func() mem.Now {
			if bytes.Contains(debug.Stack(), []byte("auth.(*Conn).attempt(")) {
				checks.Add(1)
				time.Sleep(d)
			}
			return now()
		}
	}
}

// Clients come faster than they can be checked, and each starts again when its login times out.
func TestLoginStormEnds(t *testing.T) {
	testenv.Medium(t)
	const clients, perLogin, patience = 60, 500 * time.Millisecond, 8 * time.Second
	var checks atomic.Int64
	var secure *tls.Config
	logins := map[string]func(context.Context, *testcluster.Cluster) error{
		"kafka": func(ctx context.Context, cluster *testcluster.Cluster) error {
			conn, err := cluster.Net.DialContext(ctx, "tcp", kafkaAddr(1))
			if err != nil {
				return err
			}
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			c := &kafkaClient{conn: tls.Client(conn, secure)}
			c.send(newest(protocol.SASLHandshake), &protocol.SASLHandshakeRequest{Mechanism: "PLAIN"})
			c.send(newest(protocol.SASLAuthenticate), &protocol.SASLAuthenticateRequest{Token: []byte("\x00admin\x00secret")})
			c.send(newest(protocol.Metadata), &protocol.MetadataRequest{})
			for i := 0; i < 3 && err == nil; i++ {
				_, err = c.readFrame()
			}
			return err
		},
		"native": func(ctx context.Context, cluster *testcluster.Cluster) error {
			credentials := &wire.Credentials{User: "admin", Password: "secret", Mechanism: wire.SASLPlain}
			conn, err := rpc.Dial(ctx, cluster.Net, "node1:7443", rpc.DialOptions{TLS: secure, Credentials: credentials})
			if err == nil {
				conn.Close()
			}
			return err
		},
		"http": func(ctx context.Context, cluster *testcluster.Cluster) error {
			r, w := httptest.NewRequestWithContext(ctx, "GET", "http://localhost/metrics", nil), httptest.NewRecorder()
			r.SetBasicAuth("admin", "secret")
			if cluster.Broker(1).HTTPHandler().ServeHTTP(w, r); w.Code != http.StatusOK || ctx.Err() != nil {
				return errors.New(w.Body.String())
			}
			return nil
		},
	}
	for name, logIn := range logins {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ca, dir := testca.New(t), t.TempDir()
				cert, key := ca.Issue(x509.Certificate{DNSNames: []string{"node1"}}).Write(dir, "broker")
				password := testca.Write(t, dir, "password", []byte("secret"), 0o600)
				secure = &tls.Config{RootCAs: ca.Pool(), ServerName: "node1"}
				cluster := testcluster.Start(t, 1, withKafka, slowPasswords(perLogin, &checks), func(c *broker.Config, _ *broker.Env) {
					c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
					c.TLSListen, c.KafkaTLS, c.TLSCert, c.TLSKey = "node1:7443", true, cert, key
				})
				checks.Store(0)
				const work = clients * perLogin
				end := time.Now().Add(work * 3 / 2)
				var in atomic.Int64
				var all sync.WaitGroup
				for range clients {
					time.Sleep(patience / clients)
					all.Go(func() {
						for time.Now().Before(end) {
							ctx, cancel := context.WithTimeout(t.Context(), patience)
							err := logIn(ctx, cluster)
							if cancel(); err == nil {
								in.Add(1)
								return
							}
							time.Sleep(100 * time.Millisecond)
						}
					})
				}
				all.Wait()
				time.Sleep(5 * work)
				if in.Load() != clients || checks.Load() < clients || checks.Load() > clients*5/4 {
					t.Errorf("%d of %d clients are in, after %d checks", in.Load(), clients, checks.Load())
				}
			})
		})
	}
}
