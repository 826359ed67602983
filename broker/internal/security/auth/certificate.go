package auth

import (
	"crypto/x509"
	"encoding/asn1"
	"fmt"

	"github.com/teralog/teralog/wire"
)

var oidCommonName = asn1.ObjectIdentifier{2, 5, 4, 3}

// certificatePrincipal returns the only value of a field: cn, subject, dns or uri.
func certificatePrincipal(c *x509.Certificate, field string) (string, error) {
	var names []string
	switch field {
	case "cn":
		for _, attribute := range c.Subject.Names {
			if attribute.Type.Equal(oidCommonName) {
				names = append(names, fmt.Sprint(attribute.Value))
			}
		}
	case "subject":
		names = []string{subjectName(c.RawSubject)}
	case "dns":
		names = c.DNSNames
	case "uri":
		for _, uri := range c.URIs {
			names = append(names, uri.String())
		}
	}
	if len(names) != 1 || wire.CheckPrincipal(names[0]) != nil {
		return "", unauthenticated("the client certificate must have exactly one %s that is a valid user name (tls-principal)", field)
	}
	return names[0], nil
}
