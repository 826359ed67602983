package auth

import (
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Anonymous is the user of a client that a Policy admits without a login, as in Kafka.
const Anonymous = "ANONYMOUS"

var errAnonymousSuperuser = unauthenticated("the user %s is a superuser, so no client is admitted without a login", Anonymous)

// A Policy says which logins a listener offers. The zero value offers those of the broker.
// It has no effect unless Config.Required is set.
type Policy struct {
	Mechanisms        []wire.Mechanism // unless nil, the only ones on offer
	PlainWithoutTLS   bool
	IgnoreCertificate bool // a client certificate names no user
	Anonymous         bool // a client with neither SASL nor such a certificate is the user Anonymous
}

// Mechanisms returns the SASL mechanisms on offer.
func (c *Conn) Mechanisms() (names []string) {
	offer := func(m wire.Mechanism, available bool) {
		if available && (c.policy.Mechanisms == nil || slices.Contains(c.policy.Mechanisms, m)) {
			names = append(names, string(m))
		}
	}
	offer(wire.SCRAMSHA256, c.logins.Passwords)
	offer(wire.SCRAMSHA512, c.logins.Passwords)
	offer(wire.SASLPlain, c.logins.Passwords && (c.encrypted || c.policy.PlainWithoutTLS))
	offer(wire.OAuthBearer, c.logins.Tokens != nil) // a plaintext listener needs allow-insecure-auth
	return names
}

// CheckAnonymous returns why no client can be admitted without a login, or nil.
func CheckAnonymous(image *coord.Image) error {
	// Such a client would act as the superuser wherever only names are kept, as for a topic's owner.
	if Lookup(image, Anonymous).Superuser {
		return errAnonymousSuperuser
	}
	return nil
}

// admitAnonymous gives the connection the identity of a token without roles, which no
// broker resolves to a superuser.
func (c *Conn) admitAnonymous() {
	image := c.logins.Image()
	c.name, c.token, c.user = Anonymous, tokenIdentity(Anonymous, nil), Lookup(image, Anonymous)
	c.conclude(CheckAnonymous(image))
}
