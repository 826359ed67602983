package broker

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// A KafkaListener is a port for Kafka clients with its own address, encryption and logins.
// Its clients learn only of the brokers that have a listener of the same name.
type KafkaListener struct {
	Name      string // of a-z 0-9 - _; "default" is the one that Config.KafkaListen sets up
	Listen    string // host:port; port 0 picks a free one
	Advertise string // address given to its clients; empty: derived from Listen

	TLS         bool
	Cert, Key   string // empty: Config.TLSCert and Config.TLSKey
	ClientCA    string // empty: Config.TLSClientCA
	ClientCerts string // required, optional or none; empty: required if there is a client CA

	// SASL lists mechanisms, separated by commas, or is "none". Empty means all that the broker has,
	// but without TLS it leaves out PLAIN, and with Anonymous all of them.
	SASL              string
	CertLogin         bool // a client certificate names its user, although SASL lists a mechanism
	NoCertLogin       bool // it names no user, although SASL lists none; this overrides CertLogin
	Anonymous         bool // a client without a login is the user ANONYMOUS
	AllowInsecureAuth bool // accept SASL without TLS, and PLAIN too if SASL lists it
}

const maxKafkaListeners = 16

var (
	kafkaListenerName = regexp.MustCompile(`^[a-z0-9][a-z0-9_-]{0,63}$`)
	saslMechanisms    = []wire.Mechanism{wire.SCRAMSHA256, wire.SCRAMSHA512, wire.SASLPlain, wire.OAuthBearer}
)

// kafkaListeners returns all of them, with the one of KafkaListen first.
func (c *Config) kafkaListeners() []KafkaListener {
	if c.KafkaListen == "" {
		return c.KafkaListeners
	}
	first := KafkaListener{Name: coord.DefaultKafkaListener, Listen: c.KafkaListen, Advertise: c.KafkaAdvertise, TLS: c.KafkaTLS}
	return append([]KafkaListener{first}, c.KafkaListeners...)
}

// clientCA returns the CAs that l checks its clients against, or "" if it asks for no certificate.
func (l KafkaListener) clientCA(c *Config) string {
	if !l.TLS || l.ClientCerts == "none" {
		return ""
	}
	return cmp.Or(l.ClientCA, c.TLSClientCA)
}

// verifiesClients reports whether any listener takes client certificates.
func (c *Config) verifiesClients() bool {
	return c.TLSClientCA != "" || slices.ContainsFunc(c.KafkaListeners, func(l KafkaListener) bool { return l.clientCA(c) != "" })
}

func (c *Config) kafkaKeyFiles() (all []certs.Listener) {
	for _, l := range c.kafkaListeners() {
		if l.TLS {
			all = append(all, certs.Listener{
				Name: coord.KafkaListener(l.Name), Setting: "kafka-listener " + l.Name,
				Cert: l.Cert, Key: l.Key, ClientCA: l.ClientCA,
				NoClientCerts: l.ClientCerts == "none", OptionalClientCerts: l.ClientCerts == "optional",
			})
		}
	}
	return all
}

// mechanisms returns the SASL mechanisms to which l is limited, or nil for the broker's.
func (l KafkaListener) mechanisms() []wire.Mechanism {
	if l.SASL == "" && (l.TLS || !l.Anonymous) {
		return nil
	}
	all := []wire.Mechanism{}
	for _, name := range config.List(strings.ToUpper(l.SASL)) {
		all = append(all, wire.Mechanism(name))
	}
	if slices.Equal(all, []wire.Mechanism{"NONE"}) {
		return all[:0]
	}
	return all
}

// exposesLogins reports whether a login may cross the network unencrypted.
func (l KafkaListener) exposesLogins() bool {
	only := l.mechanisms()
	return !l.TLS && (only == nil || len(only) > 0)
}

// certLogin reports whether a client certificate is a login. A listener that lists a mechanism
// expects it to be used, as in Kafka, and its client CAs may belong to someone else.
func (l KafkaListener) certLogin() bool {
	return !l.NoCertLogin && (l.CertLogin || len(l.mechanisms()) == 0)
}

func (l KafkaListener) policy() auth.Policy {
	only := l.mechanisms()
	return auth.Policy{
		Mechanisms: only, PlainWithoutTLS: l.AllowInsecureAuth && slices.Contains(only, wire.SASLPlain),
		IgnoreCertificate: !l.certLogin(), Anonymous: l.Anonymous,
	}
}

// checkKafkaListeners returns an error if the listeners do not fit each other or the other settings.
func (c *Config) checkKafkaListeners() error {
	if len(c.KafkaListeners) == 0 {
		return nil
	}
	for _, l := range c.KafkaListeners {
		if err := cmp.Or(l.check(), l.checkCertificates(c), l.checkLogins(c)); err != nil {
			return fmt.Errorf("kafka-listener %s: %w", l.Name, err)
		}
		if l.Name == coord.DefaultKafkaListener && c.KafkaListen != "" {
			return errors.New("kafka-listener default is the listener of kafka-listen; set only one of them")
		}
	}
	if err := checkDistinct(c.kafkaListeners()); err != nil {
		return fmt.Errorf("kafka-listener: %w", err)
	}
	return nil
}

func checkDistinct(all []KafkaListener) error {
	if len(all) > maxKafkaListeners {
		return fmt.Errorf("%d listeners; the limit is %d", len(all), maxKafkaListeners)
	}
	same := func(a, b string) bool { return strings.EqualFold(a, b) && !strings.HasSuffix(a, ":0") }
	for i, l := range all {
		advertised := cmp.Or(l.Advertise, l.Listen)
		for _, other := range all[:i] {
			switch {
			case l.Name == other.Name:
				return fmt.Errorf("there are two listeners named %s", l.Name)
			case same(l.Listen, other.Listen):
				return fmt.Errorf("%s and %s both listen on %s", other.Name, l.Name, l.Listen)
			case same(advertised, cmp.Or(other.Advertise, other.Listen)):
				return fmt.Errorf("%s and %s both advertise %s", other.Name, l.Name, advertised)
			}
		}
	}
	return nil
}

// check returns the errors that do not depend on other settings.
func (l KafkaListener) check() error {
	only := l.mechanisms()
	for _, m := range only {
		if !slices.Contains(saslMechanisms, m) {
			return fmt.Errorf("sasl: %.60q is not a mechanism; write none, or some of scram-sha-256,scram-sha-512,plain,oauthbearer", m)
		}
	}
	_, advertisedPort, _ := net.SplitHostPort(l.Advertise)
	switch {
	case !kafkaListenerName.MatchString(l.Name):
		return errors.New("a name has up to 64 of a-z 0-9 - _")
	case l.Listen == "":
		return errors.New("listen=HOST:PORT is missing")
	case advertisedPort == "0":
		return errors.New("advertise needs a port other than 0")
	case !slices.Contains([]string{"", "required", "optional", "none"}, l.ClientCerts):
		return fmt.Errorf("client-certs: %.60q is not one of required, optional, none", l.ClientCerts)
	case !l.TLS && (l.Cert+l.Key+l.ClientCA != "" || l.ClientCerts != "" && l.ClientCerts != "none"):
		return errors.New("cert, key, client-ca and client-certs require tls=true: nothing would be encrypted")
	case (l.Cert == "") != (l.Key == ""):
		return errors.New("cert and key require each other")
	case l.ClientCA != "" && l.ClientCerts == "none":
		return errors.New("client-ca has no effect with client-certs=none")
	case !l.TLS && slices.Contains(only, wire.SASLPlain) && !l.AllowInsecureAuth:
		return errors.New("sasl=plain sends passwords unencrypted; add tls=true, or allow-insecure-auth=true to accept the risk")
	}
	return nil
}

func (l KafkaListener) checkCertificates(c *Config) error {
	switch {
	case l.TLS && l.Cert == "" && (c.TLSCert == "" || c.TLSKey == ""):
		return errors.New("tls=true requires cert and key, or tls-cert and tls-key")
	case l.ClientCerts != "" && l.ClientCerts != "none" && l.clientCA(c) == "":
		return fmt.Errorf("client-certs=%s requires client-ca or tls-client-ca", l.ClientCerts)
	}
	return nil
}

func (l KafkaListener) checkLogins(c *Config) error {
	only := l.mechanisms()
	for _, m := range only {
		switch name := strings.ToLower(string(m)); {
		case !c.requiresLogin():
			return fmt.Errorf("sasl=%s requires auth, without which every client has full access", name)
		case m == wire.OAuthBearer && c.OIDCIssuer == "":
			return errors.New("sasl=oauthbearer requires oidc-issuer")
		case m != wire.OAuthBearer && c.Auth != "scram":
			return fmt.Errorf("sasl=%s requires auth = scram", name)
		}
	}
	bySASL := len(only) > 0 || only == nil && (c.Auth == "scram" || c.OIDCIssuer != "")
	byCertificate := l.clientCA(c) != "" && l.certLogin() && c.TLSPrincipal != "none"
	if c.requiresLogin() && !bySASL && !byCertificate && !l.Anonymous {
		return errors.New("no client could log in; offer a mechanism in sasl, accept client certificates, or add anonymous=true")
	}
	return nil
}

func (c *Config) kafkaWarnings() (all []string) {
	if len(c.kafkaListeners()) > 0 && c.Memory < 200<<20 {
		all = append(all, fmt.Sprintf("memory limits Kafka requests to %s, and a client that sends a larger one repeats it without end; "+
			"raise memory to 200MiB, or limit the request size of franz-go and sarama", units.FormatSize(c.Memory/2)))
	}
	if !c.requiresLogin() {
		return all
	}
	for _, l := range c.KafkaListeners {
		if l.Anonymous {
			all = append(all, fmt.Sprintf("kafka-listener %s: whoever reaches %s has the rights of %s, and those of rules for *", l.Name, l.Listen, auth.Anonymous))
		}
		if l.AllowInsecureAuth && l.exposesLogins() {
			all = append(all, fmt.Sprintf("kafka-listener %s: logins and records cross the network unprotected on %s", l.Name, l.Listen))
		}
	}
	return all
}
