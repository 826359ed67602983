package kafkaclients

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	franzoauth "github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/oauth"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/wire"
)

const tokenLifetime = 8 * time.Second

// tick is long, since kcat reads its input in blocks.
func tick(n int) string { return fmt.Sprintf("%04000d", n) }

// TestSingleSignOn has our client write to "ticks", and each of the others copy that to a
// topic of its name. Their only rights are those of their tokens' role.
func TestSingleSignOn(t *testing.T) {
	require(t, "kcat", "java", "mvn")
	idp := testidp.StartReal(t, tokenLifetime, "http://127.0.0.1/unused")
	endpoint := idp.Issuer + "/token"
	c := startSecured(t, "--oidc-issuer", idp.Issuer, "--oidc-audience", testidp.Audience)
	c.teralog("", "acl allow --principal role:team --topic * --group * --op all")
	for _, topic := range []string{"ticks", "java", "kcat", "franz"} {
		c.teralog("", "topic create -p 1 "+topic)
	}
	source := func(id string) wire.TokenSource {
		tokens, err := oauth.ClientCredentials{TokenURL: endpoint, ID: id, Secret: testidp.Secret}.TokenSource()
		c.must(err)
		return tokens
	}
	c.echoWithJava(endpoint)
	c.echoWithKcat(endpoint)
	c.echoWithFranz(source("franz"))
	ours, err := client.New(client.Options{Servers: []string{c.native}, Credentials: &wire.Credentials{Tokens: source("go")}})
	c.must(err)
	defer ours.Close()
	producer, err := ours.NewProducer(client.ProducerOptions{})
	c.must(err)

	written := 0
	write := func() {
		_, err := producer.Produce(c.ctx, client.Record{Topic: "ticks", Value: []byte(tick(written))})
		c.must(err)
		written++
	}
	awaitEchoes := func() {
		want := wire.Offset(written + 1)
		for _, topic := range []string{"franz", "kcat", "java"} {
			c.eventually("the copies of "+topic, func() bool {
				write()
				end, err := ours.Offset(c.ctx, topic, 0, client.End())
				c.must(err)
				return end.Offset >= want
			})
		}
	}
	awaitEchoes()
	first, err := source("go").Token(c.ctx)
	c.must(err)
	idp.Rotate()

	// A connection that outlasts a token's lifetime has logged in again, by now with the new key.
	seen, renewed := map[connection]time.Time{}, map[string]bool{}
	c.eventually("a renewed connection of each client", func() bool {
		write()
		before, open := time.Now(), c.connections()
		for _, conn := range open {
			if since, ok := seen[conn]; !ok {
				seen[conn] = time.Now()
			} else if before.Sub(since) > tokenLifetime && idp.Issued(conn.User) > 0 {
				renewed[conn.User] = true
			}
		}
		return renewed["go"] && renewed["java"] && renewed["kcat"] && renewed["franz"]
	})
	total := written
	awaitEchoes()

	login := fmt.Sprintf(" --auth-user go --auth-password-file %s --auth-token-url %s", c.file(testidp.Secret), endpoint)
	for _, topic := range []string{"franz", "kcat", "java"} {
		copies := strings.Fields(c.teralog("", "consume -o raw --from start --until-end "+topic+login))
		for n := range total {
			c.equal(fmt.Sprint("copy ", n, " of ", topic), copies[n], tick(n))
		}
	}
	c.env = append(c.env, "TERALOG_USER=", "TERALOG_PASSWORD_FILE=", "TERALOG_TOKEN_FILE="+c.file(first))
	_, notes, _ := c.try("", binary, "topic", "ls")
	c.contains(notes, "the token expired")
}

type connection struct{ User, Address string }

func (c *cluster) connections() (all []connection) {
	text := c.teralog("", "client ls --connections -o json")
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		c.Fatalf("%v: %s", err, text)
	}
	return all
}

func (c *cluster) echoWithJava(endpoint string) {
	settings := c.file("bootstrap.servers="+c.bootstrap, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER",
		"sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
		"sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
		"sasl.oauthbearer.token.endpoint.url="+endpoint, "sasl.oauthbearer.header.urlencode=true",
		"sasl.oauthbearer.client.credentials.client.id=java", "sasl.oauthbearer.client.credentials.client.secret="+testidp.Secret,
		"sasl.login.refresh.window.factor=0.5", "group.id=java", "group.protocol=consumer", "auto.offset.reset=earliest")
	allow := "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + endpoint
	c.background(exec.Command("java", append([]string{allow}, c.java("testdata/Echo.java", settings)...)...))
}

func (c *cluster) echoWithKcat(endpoint string) {
	kcat := func(args string) *exec.Cmd {
		return exec.Command("kcat", strings.Fields(fmt.Sprintf("-b %s -E -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=OAUTHBEARER "+
			"-X sasl.oauthbearer.method=oidc -X sasl.oauthbearer.token.endpoint.url=%s -X sasl.oauthbearer.client.id=kcat "+
			"-X sasl.oauthbearer.client.secret=%s %s", c.bootstrap, endpoint, url.QueryEscape(testidp.Secret), args))...)
	}
	consumer := kcat("-C -q -u -t ticks -o beginning")
	producer := c.background(kcat("-P -t kcat -X enable.idempotence=true"))
	c.Cleanup(func() { producer.Kill() }) // it ignores SIGTERM while it waits for input
	consumer.Stdout = producer.Stdin
	c.background(consumer)
}

func (c *cluster) echoWithFranz(tokens wire.TokenSource) {
	franz := c.franz(kgo.ConsumeTopics("ticks"), kgo.DefaultProduceTopic("franz"), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.SASL(franzoauth.Oauth(func(ctx context.Context) (franzoauth.Auth, error) {
			token, err := tokens.Token(ctx)
			return franzoauth.Auth{Token: token}, err
		})))
	go func() {
		for c.ctx.Err() == nil { // a failure leaves a gap, or stops the copies
			for r := range franz.PollFetches(c.ctx).RecordsAll() {
				franz.ProduceSync(c.ctx, kgo.SliceRecord(r.Value))
			}
		}
	}()
}
