package kafkaclients

import (
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/teralog/teralog/internal/testkit/testidp"
)

// A queueSite is three brokers of Teralog or Kafka.
type queueSite struct {
	*cluster
	admin    *kgo.Client
	token    func(expiry int64) string // nil unless workers log in
	tokenURL string                    // responds with a token and its expiry, in Unix seconds
}

type siteKind int

const (
	plainSite     siteKind = iota
	tokenSite              // workers log in with tokens of tokenLifetime
	impatientSite          // it has shortIdleTimeout
)

const shortIdleTimeout = 6 * time.Second

func newQueueSite(c *cluster, options ...kgo.Opt) *queueSite {
	return &queueSite{cluster: c, admin: c.franz(append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)}
}

func (s *queueSite) serveTokens(token func(expiry int64) string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		expiry := time.Now().Add(tokenLifetime).Unix()
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":%q,"expiry":"%d"}`, token(expiry), expiry)
	}))
	s.Cleanup(server.Close)
	s.token, s.tokenURL = token, server.URL
}

func teralogSites(t *testing.T) map[siteKind]*queueSite {
	plain, impatient := startCluster(t, 3), startCluster(t, 3, "--idle-timeout", shortIdleTimeout.String())
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	plain.must(err)
	idp, file := testidp.NewFake(t, ln, ln.Addr().String(), tokenLifetime), plain.file(password)
	t.Setenv("TERALOG_USER", "admin")
	t.Setenv("TERALOG_PASSWORD_FILE", file)
	c := startCluster(t, 3, "--auth", "scram", "--admin-password-file", file, "--allow-insecure-auth=true",
		"--oidc-issuer", idp.Issuer, "--oidc-audience", testidp.Audience)
	c.teralog("", "acl allow --principal role:team --topic * --group * --op all")
	secured := newQueueSite(c, kgo.SASL(scram.Auth{User: "admin", Pass: password}.AsSha256Mechanism()))
	secured.serveTokens(func(expiry int64) string { return idp.Token("worker", testidp.Claims{"exp": expiry}, nil) })
	return map[siteKind]*queueSite{plainSite: newQueueSite(plain), impatientSite: newQueueSite(impatient), tokenSite: secured}
}

const kafkaQueueSettings = `group.share.min.record.lock.duration.ms=1000
share.coordinator.state.topic.num.partitions=3
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURED:SASL_PLAINTEXT
sasl.enabled.mechanisms=OAUTHBEARER
listener.name.secured.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;
connections.max.reauth.ms=3600000
super.users=User:ANONYMOUS;User:worker`

func kafkaSites(t *testing.T) map[siteKind]*queueSite {
	k := startKafka(t, 3, kafkaQueueSettings)
	plain := newQueueSite(k.cluster)
	secured := &queueSite{cluster: &cluster{T: t, ctx: k.ctx, seeds: k.secured}, admin: plain.admin}
	secured.serveTokens(func(expiry int64) string { // by default Kafka takes unsigned ones
		encode := base64.RawURLEncoding.EncodeToString
		return encode([]byte(`{"alg":"none"}`)) + "." + encode(fmt.Appendf(nil, `{"sub":"worker","exp":%d}`, expiry)) + "."
	})
	return map[siteKind]*queueSite{plainSite: plain, tokenSite: secured}
}
