package kafkaclients

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const password = "correct-horse-battery"

// startSecured starts a broker with the topics "mine" and "secret", and the user
// "app", who may use only "mine".
func startSecured(t *testing.T, flags ...string) *cluster {
	file := (&cluster{T: t}).file(password)
	t.Setenv("TERALOG_USER", "admin")
	t.Setenv("TERALOG_PASSWORD_FILE", file)
	c := startCluster(t, 1, append(flags, "--auth", "scram", "--admin-password-file", file, "--allow-insecure-auth=true")...)
	c.teralog("", "topic create mine -p 1")
	c.teralog("", "topic create secret -p 1")
	c.teralog("", "user create app --password-file "+file)
	c.teralog("", "acl allow --principal app --topic mine --op all")
	return c
}

// logIn uses the bare tokens that follow a handshake of version 0.
func (s *session) logIn() {
	mechanism := scram.Auth{User: "app", Pass: password}.AsSha256Mechanism()
	s.equal("handshake", call[*kmsg.SASLHandshakeResponse](s, &kmsg.SASLHandshakeRequest{Mechanism: mechanism.Name()}).ErrorCode, 0)
	login, token, err := mechanism.Authenticate(s.ctx, "")
	for done := false; !done && err == nil; {
		if token, err = s.exchange(token); err == nil {
			done, token, err = login.Challenge(token)
		}
	}
	s.must(err)
}

// nameAll gives every list of a request one element, and every string a name.
func nameAll(v reflect.Value, name string) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(name)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		nameAll(v.Elem(), name)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		nameAll(v.Index(0), name)
	case reflect.Struct:
		for f, value := range v.Fields() {
			switch f.Name {
			case "Acks":
				value.SetInt(1)
			case "ResourceType":
				value.SetInt(int64(kmsg.ConfigResourceTypeTopic))
			default:
				nameAll(value, name)
			}
		}
	}
}

func TestEveryAPIIsGuarded(t *testing.T) {
	c := startSecured(t)
	c.teralog("x\n", "produce secret")
	c.teralog("", "consume secret -g secret --from start -n 1")
	s := c.newSession()
	s.logIn()
	denied := regexp.MustCompile(`"ErrorCode":(29|30|31|53)\b`)
	for key := range s.served {
		// With "mine", the topic is allowed but the group and transactional id are not.
		names := []string{"secret", "absent"}
		switch kmsg.Key(key) {
		case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate:
			continue
		case kmsg.DescribeCluster, kmsg.ListGroups, kmsg.ListTransactions:
			names = nil
		case kmsg.Produce, kmsg.OffsetCommit, kmsg.OffsetFetch, kmsg.OffsetDelete, kmsg.AddPartitionsToTxn, kmsg.TxnOffsetCommit:
			names = append(names, "mine")
		}
		if s.version = 12; key == int16(kmsg.OffsetCommit) {
			s.version = 9 // the newest with topic names
		}
		req := kmsg.RequestForKey(key)
		for _, name := range names {
			nameAll(reflect.ValueOf(req).Elem(), name)
			if resp, _ := json.Marshal(call[kmsg.Response](s, req)); !denied.Match(resp) {
				t.Errorf("%T for %q: %s", req, name, resp)
			}
		}
		if _, err := c.newSession().exchange(new(kmsg.RequestFormatter).AppendRequest(nil, req, 7)[4:]); err == nil {
			t.Errorf("%T is served without a login", req)
		}
	}
	c.equal("groups listed", len(call[*kmsg.ListGroupsResponse](s, &kmsg.ListGroupsRequest{}).Groups), 0)
	c.equal("topics listed", len(call[*kmsg.MetadataResponse](s, &kmsg.MetadataRequest{}).Topics), 1)

	c.teralog("", "user delete app --yes")
	if _, err := s.exchange(new(kmsg.RequestFormatter).AppendRequest(nil, &kmsg.MetadataRequest{}, 7)[4:]); err == nil {
		t.Error("a deleted user is still served")
	}
}

// selfSigned returns the files of a certificate for the loopback address.
func selfSigned(t *testing.T) (certFile, keyFile string) {
	c := &cluster{T: t}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	c.must(err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "broker"}, IPAddresses: []net.IP{{127, 0, 0, 1}}, DNSNames: []string{"127.0.0.1"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	c.must(err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	c.must(err)
	save := func(kind string, der []byte) string {
		return c.file(string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	return save("CERTIFICATE", cert), save("PRIVATE KEY", private)
}

func TestLogins(t *testing.T) {
	require(t, "kcat", "java", "mvn")
	cert, key := selfSigned(t)
	c := startSecured(t, "--kafka-tls=true", "--tls-cert", cert, "--tls-key", key)
	kcat := func(mechanism, password, args string) string {
		out, notes, _ := c.try(mechanism+"\n", "kcat", strings.Fields(fmt.Sprintf(
			"-b %s -X security.protocol=SASL_SSL -X ssl.ca.location=%s -X sasl.mechanism=%s -X sasl.username=app -X sasl.password=%s %s", c.bootstrap, cert, mechanism, password, args))...)
		return out + notes
	}
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		c.equal(mechanism, kcat(mechanism, password, "-P -t mine"), "")
	}
	c.contains(kcat("PLAIN", password, "-C -e -t mine"), "PLAIN SCRAM-SHA-256 SCRAM-SHA-512")
	c.contains(kcat("PLAIN", password, "-C -e -t secret"), "Topic authorization failed")

	java := func(user, password, class, args string) string {
		settings := c.file("security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", "ssl.truststore.type=PEM", "ssl.truststore.location="+cert,
			fmt.Sprintf("sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;", user, password))
		out, notes, _ := c.try("", "java", c.toolArgs(class, args+" --command-config "+settings)...)
		return out + notes
	}
	c.contains(java("app", password, "TopicCommand", "--create --topic new"), "lacks the create permission")
	java("admin", password, "AclCommand", "--add --allow-principal User:app --operation Create --topic new")
	c.contains(java("app", password, "TopicCommand", "--create --topic new"), "Created topic new")
	c.contains(java("app", "wrong", "TopicCommand", "--list"), "wrong user name or password")
	c.contains(kcat("SCRAM-SHA-256", "wrong", "-L"), "SASL authentication error")
}
