package certdir

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/text/pemfile"
)

// ErrNotDeployed says that a text is not what a host was given.
var ErrNotDeployed = errors.New("expected the text of a host's " + CertFile + " and " + CAFile)

// Compare reports whether a folder's certificates differ from those that its host has, which are
// in PEM. It fails if copying the folder to the host would undo a renewal or a change of the CA.
func (d Dir) Compare(folder string, deployed []byte, now time.Time) (differs bool, _ error) {
	all, err := pemfile.Certificates(deployed)
	hostCAs := slices.DeleteFunc(slices.Clone(all), func(c *x509.Certificate) bool { return !c.IsCA })
	if err != nil || len(hostCAs) == 0 || len(all) != len(hostCAs)+1 {
		return false, ErrNotDeployed
	}
	host := all[slices.IndexFunc(all, func(c *x509.Certificate) bool { return !c.IsCA })]
	chain, err := readCerts(d.Path(folder, CertFile))
	if err != nil {
		return false, err
	}
	cas, err := readCerts(d.Path(folder, CAFile))
	if err != nil {
		return false, err
	}
	own := chain[0]
	if own.Subject.CommonName != host.Subject.CommonName {
		return false, fmt.Errorf("the host has the certificate of %q, and %s that of %q", host.Subject.CommonName, d.Path(folder), own.Subject.CommonName)
	}
	if cause := hostAhead(own, host, cas, hostCAs, now); cause != "" {
		return false, fmt.Errorf("%s is an older copy, or another cluster's: %s; use the directory from which the host was last updated", d, cause)
	}
	return !own.Equal(host) || !slices.EqualFunc(cas, hostCAs, (*x509.Certificate).Equal), nil
}

// hostAhead returns what shows that the host is ahead of the folder, or "". In each list of CAs the last is the newest.
func hostAhead(own, host *x509.Certificate, cas, hostCAs []*x509.Certificate, now time.Time) string {
	newest, hostNewest := cas[len(cas)-1], hostCAs[len(hostCAs)-1]
	switch {
	case !slices.ContainsFunc(cas, hostNewest.Equal) && (slices.ContainsFunc(hostCAs, newest.Equal) || !newest.NotBefore.After(hostNewest.NotBefore)):
		return "the host trusts the later CA " + hostNewest.Subject.CommonName
	case newest.Equal(hostNewest) && len(cas) > len(hostCAs):
		return "the host no longer trusts the CA " + cas[0].Subject.CommonName
	case now.After(host.NotAfter) && !now.After(own.NotAfter):
		return "" // any valid certificate is better
	case host.NotBefore.After(own.NotBefore):
		return "the host has a later certificate, which is valid until " + host.NotAfter.UTC().Format(time.DateOnly)
	}
	return ""
}
