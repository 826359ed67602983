package certdir

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

// NodeURIPrefix, followed by a node number, is the URI SAN of a broker's certificate.
const NodeURIPrefix = "teralog://node/"

const (
	// CALifetime is how long a CA is valid, and so the longest life of a certificate.
	CALifetime = 3650 * 24 * time.Hour
	// backdating makes a new certificate valid on a host whose clock is behind.
	backdating = 24 * time.Hour
)

var hostName = regexp.MustCompile(`^[a-z0-9_]([a-z0-9_-]{0,62})(\.[a-z0-9_][a-z0-9_-]{0,62})*$`)

// ParseHost returns a host's name or address in the form that certificates and settings take.
func ParseHost(s string) (string, error) {
	if ip, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(s, "["), "]")); err == nil {
		if ip.Unmap().IsUnspecified() || ip.Zone() != "" {
			return "", fmt.Errorf("other machines cannot connect to %.80q", s)
		}
		return ip.Unmap().String(), nil
	}
	name := strings.TrimSuffix(strings.ToLower(s), ".")
	if len(name) > 253 || !hostName.MatchString(name) || strings.Trim(name, "0123456789.") == "" {
		return "", fmt.Errorf("%.80q is not a host name or an IP address; write it without a scheme or a port", s)
	}
	return name, nil
}

// A Request says whom a new certificate is for.
type Request struct {
	folder   string
	template x509.Certificate
}

// ForBroker requests the certificate of a node. Its hosts have passed ParseHost.
func ForBroker(node wire.NodeID, hosts ...string) Request {
	uri, _ := url.Parse(fmt.Sprint(NodeURIPrefix, node)) // it is well formed
	c := x509.Certificate{
		Subject: pkix.Name{CommonName: fmt.Sprint("teralog-node-", node)}, URIs: []*url.URL{uri},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip, err := netip.ParseAddr(host); err == nil {
			c.IPAddresses = append(c.IPAddresses, ip.AsSlice())
		} else {
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	return Request{NodeFolder(node), c}
}

// NodeFolder returns the name of a broker's folder.
func NodeFolder(node wire.NodeID) string { return fmt.Sprint("node", node) }

// ForClient requests the certificate with which a user logs in. It cannot serve as a broker's.
func ForClient(user string) (Request, error) {
	folder := url.QueryEscape(user)
	if strings.HasPrefix(folder, ".") {
		folder = "%2E" + folder[1:]
	}
	c := x509.Certificate{Subject: pkix.Name{CommonName: user}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	return Request{clientsFolder + "/" + folder, c}, wire.CheckPrincipal(user)
}

func newKey() (_ crypto.Signer, text []byte, _ error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// idOf returns a short name for a CA's public key.
func idOf(key crypto.PublicKey) string {
	der, _ := x509.MarshalPKIXPublicKey(key) // a key of an unknown type gets an id that no file has
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:4])
}

// An authority is a CA that can sign.
type authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// newAuthority also returns the text of its key. Its name has its id, since some TLS
// libraries take two CAs of one name for the same.
func newAuthority(now time.Time) (a authority, keyText []byte, err error) {
	if a.key, keyText, err = newKey(); err != nil {
		return a, nil, err
	}
	a.cert = &x509.Certificate{
		Subject:   pkix.Name{CommonName: "teralog-ca-" + idOf(a.key.Public())},
		NotBefore: now.Add(-backdating), NotAfter: now.Add(CALifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	a.cert, err = a.create(a.cert, a.key.Public())
	return a, keyText, err
}

func (a authority) create(template *x509.Certificate, key crypto.PublicKey) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key, a.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// sign returns a certificate with the names and uses of like. It ends with the CA at the latest.
func (a authority) sign(like *x509.Certificate, key crypto.PublicKey, now time.Time, life time.Duration) (*x509.Certificate, error) {
	if now.Before(a.cert.NotBefore) || !now.Before(a.cert.NotAfter) {
		return nil, fmt.Errorf("the CA is valid from %s to %s; check the clock, or replace it with `teralog cert add-ca`",
			a.cert.NotBefore.Format(time.DateOnly), a.cert.NotAfter.Format(time.DateOnly))
	}
	c := &x509.Certificate{
		Subject: like.Subject, DNSNames: like.DNSNames, IPAddresses: like.IPAddresses, URIs: like.URIs, ExtKeyUsage: like.ExtKeyUsage,
		NotBefore: now.Add(-backdating), NotAfter: now.Add(life), KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
	}
	if next := like.NotBefore.Add(time.Second); next.After(c.NotBefore) && next.Before(now) {
		c.NotBefore = next // Compare orders renewals by it, also within a second or after the clock was set back
	}
	if c.NotAfter.After(a.cert.NotAfter) {
		c.NotAfter = a.cert.NotAfter
	}
	return a.create(c, key)
}
