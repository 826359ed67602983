package broker

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestKafkaListenerLines(t *testing.T) {
	f := func(text string, want ...KafkaListener) {
		t.Helper()
		c := DefaultConfig()
		if err := c.Read("/etc/my log/t.conf", strings.NewReader(text)); err != nil || !slices.Equal(c.KafkaListeners, want) {
			t.Fatalf("%q gives %+v, %v", text, c.KafkaListeners, err)
		}
		var shown bytes.Buffer
		again := DefaultConfig()
		if err := writeSettings(&shown, c.InForce()); err != nil {
			t.Fatal(err)
		}
		if err := again.Read("shown", &shown); err != nil || !slices.Equal(again.KafkaListeners, want) {
			t.Fatalf("%q reads back as %+v, %v", text, again.KafkaListeners, err)
		}
	}
	inside := KafkaListener{Name: "inside", Listen: "127.0.0.1:1"}
	outside := KafkaListener{Name: "outside", Listen: ":2", Advertise: "b1.example:2", TLS: true}

	f("kafka-listener =")
	f("kafka-listener = inside listen=127.0.0.1:1\nnode = 2\nkafka-listener = outside listen=:2 advertise=b1.example:2 tls=true", inside, outside)
	f("kafka-listener = INSIDE\tlisten=127.0.0.1:1 tls=no;outside tls  listen=:2 advertise=b1.example:2; # both\r\n", inside, outside)
	f(`kafka-listener = "inside listen=127.0.0.1:1"`, inside)
	f("kafka-listener = a listen=:1 tls sasl=plain cert-login=true", KafkaListener{Name: "a", Listen: ":1", TLS: true, SASL: "plain", CertLogin: true})
	f(`kafka-listener = a listen=:1 tls cert=$CONFIG_DIR/a.crt key="/k;1 'x'" client-ca='$CONFIG_DIR/c a' client-certs=Optional cert-login=false`,
		KafkaListener{Name: "a", Listen: ":1", TLS: true, Cert: "/etc/my log/a.crt", Key: "/k;1 'x'", ClientCA: "/etc/my log/c a", ClientCerts: "optional", NoCertLogin: true})
	f("kafka-listener = a listen=[::1]:0 sasl=PLAIN,SCRAM-SHA-512 anonymous=true allow-insecure-auth=true",
		KafkaListener{Name: "a", Listen: "[::1]:0", SASL: "plain,scram-sha-512", Anonymous: true, AllowInsecureAuth: true})
}

func TestBadKafkaListenerLines(t *testing.T) {
	f := func(value, want string) {
		t.Helper()
		c := DefaultConfig()
		err := c.Read("t.conf", strings.NewReader("kafka-listener = first listen=:1\nkafka-listener = "+value))
		if err == nil || !strings.HasPrefix(err.Error(), "t.conf:2: ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", value, err, want)
		}
	}

	f("PLAINTEXT://:2", `"PLAINTEXT://:2" is not a name`)
	f("listen=:2", "write a listener like outside listen=:9093")
	f("a", "a: listen=HOST:PORT is missing")
	f("a listen=2", `a: listen: "2" is not an address`)
	f("a listen=:2, tls=true", "is not an address")
	f("a listen = :2", "listen=VALUE without spaces")
	f("a listen=:2 tls = false", "option=VALUE, without spaces")
	f("a listen=:2 tls=", "a value must follow")
	f("a listen=:2 tls=maybe", "neither true nor false")
	f("a listen=:2 tls=true tls=false", "tls is given twice")
	f("a listen=:2 anonymus=true", `did you mean "anonymous"?`)
	f("a listen=:2 b listen=:3", `unknown option "b"`)
	f("a listen=:2 advertise=b:0", "a port other than 0")
	f(`a listen=:2 tls cert="x key=y`, "unmatched quote")
	f("FIRST listen=:2", "two listeners named first")
	f("a listen=:1", "first and a both listen on :1")
	f("a listen=:2 advertise=:1", "first and a both advertise :1")
	f("a listen=:2 cert=x key=y", "require tls=true")
	f("a listen=:2 client-certs=required", "require tls=true")
	f("a listen=:2 tls cert=x", "cert and key require each other")
	f("a listen=:2 tls client-certs=requested", "not one of required, optional, none")
	f("a listen=:2 tls client-certs=none client-ca=x", "has no effect")
	f("a listen=:2 sasl=gssapi", `"GSSAPI" is not a mechanism`)
	f("a listen=:2 sasl=none,plain", `"NONE" is not a mechanism`)
	f("a listen=:2 sasl=plain", "sends passwords unencrypted")
	var many string
	for n := range maxKafkaListeners {
		many += fmt.Sprintf("l%d listen=:0;", n)
	}
	f(many, "17 listeners; the limit is 16")
}

func TestKafkaListenersFitTheOtherSettings(t *testing.T) {
	f := func(settings, listener, want string) {
		t.Helper()
		c := DefaultConfig()
		if err := c.Read("t.conf", strings.NewReader(settings+"\nkafka-listener = "+listener)); err != nil {
			t.Fatal(err)
		}
		if err := c.Check(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q with %q: got %v, want %q", listener, settings, err, want)
		}
	}
	const (
		certs    = "tls-cert = c\ntls-key = k\n"
		secure   = certs + "listen =\ntls-listen = :1\n"
		scram    = secure + "auth = scram\n"
		certOnly = secure + "auth = cert\ntls-client-ca = ca\n"
	)

	f("", "a listen=:2 tls cert=c key=k client-ca=ca", "")
	f("", "a listen=:2 tls", "requires cert and key, or tls-cert and tls-key")
	f(certs, "a listen=:2 tls", "")
	f(certs, "a listen=:2 tls cert=c key=k", "nothing would be encrypted")
	f(certs+"tls-client-ca = ca", "a listen=:2 tls", "")
	f(certs+"tls-client-ca = ca", "a listen=:2 tls client-certs=none", "nothing would be encrypted")
	f(certs, "a listen=:2 tls client-certs=optional", "requires client-ca or tls-client-ca")
	f("kafka-listen = :2", "a listen=:3", "")
	f("kafka-listen = :2", "a listen=:2", "default and a both listen on :2")
	f("kafka-listen = :2", "default listen=:3", "set only one of them")

	f("", "a listen=:2 anonymous", "")
	f("", "a listen=:2 sasl=scram-sha-512", "requires auth, without which")
	f(scram, "a listen=:2", "these are plaintext: kafka-listener a")
	f(scram+"allow-insecure-auth = true", "a listen=:2", "")
	f(scram, "a listen=:2 allow-insecure-auth", "")
	f(scram, "a listen=:2 anonymous", "") // it offers no SASL
	f(scram, "a listen=:2 anonymous sasl=scram-sha-512", "these are plaintext: kafka-listener a")
	f(scram, "a listen=:2 anonymous; b listen=:3", "these are plaintext: kafka-listener b")
	f(scram, "a listen=:2 tls sasl=oauthbearer", "requires oidc-issuer")
	f(scram, "a listen=:2 tls sasl=none", "no client could log in")
	f(scram, "a listen=:2 tls sasl=none client-ca=ca", "")
	f(scram, "a listen=:2 tls sasl=none client-ca=ca cert-login=false", "no client could log in")
	f(scram+"tls-principal = none", "a listen=:2 tls sasl=none client-ca=ca", "no client could log in")
	f(certOnly, "a listen=:2 tls", "")
	f(certOnly, "a listen=:2 tls sasl=plain", "requires auth = scram")
	f(certOnly, "a listen=:2 tls client-certs=none", "no client could log in")
}

func TestLaterSourcesReplaceKafkaListeners(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.conf")
	if err := os.WriteFile(file, []byte("kafka-listener = a listen=:1\nkafka-listener = b listen=:2"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := func(want string, environ []string, flags ...string) {
		t.Helper()
		c, err := readServe(append(flags, "--config", file), environ)
		if got := joinKafkaListeners(&c); err != nil || got != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	variable := []string{"TERALOG_KAFKA_LISTENER=c listen=:3; d listen=:4"}

	f("a listen=:1; b listen=:2", nil)
	f("c listen=:3; d listen=:4", variable)
	f("e listen=:5; a listen=:6", variable, "--kafka-listener", "e listen=:5", "--kafka-listener=a listen=:6")
	f("", variable, "--kafka-listener=")
}
