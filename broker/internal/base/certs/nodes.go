package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strconv"
	"strings"

	"github.com/teralog/teralog/internal/auth/certdir"
	"github.com/teralog/teralog/wire"
)

// NodeOf returns the node that a certificate is bound to. It is NoNode if the
// certificate names none, or several.
func NodeOf(c *x509.Certificate) wire.NodeID {
	node := wire.NoNode
	for _, uri := range c.URIs {
		number, ok := strings.CutPrefix(uri.String(), certdir.NodeURIPrefix)
		if !ok {
			continue
		}
		n, err := strconv.ParseUint(number, 10, 31)
		if err != nil || n == 0 || node != wire.NoNode {
			return wire.NoNode
		}
		node = wire.NodeID(n)
	}
	return node
}

// CheckNode returns an error unless c is bound to the node; for NoNode, to any.
func CheckNode(c *x509.Certificate, node wire.NodeID) error {
	switch named := NodeOf(c); {
	case named == wire.NoNode:
		return fmt.Errorf("the certificate of %s names no node; it needs one URI SAN %sN", nameOf(c), certdir.NodeURIPrefix)
	case named != node && node != wire.NoNode:
		return fmt.Errorf("the certificate of %s belongs to node %d, not node %d", nameOf(c), named, node)
	}
	return nil
}

// BoundTo returns a copy of config that accepts only the certificate of a node.
func BoundTo(config *tls.Config, node wire.NodeID) *tls.Config {
	config = config.Clone()
	config.VerifyConnection = func(s tls.ConnectionState) error { return CheckNode(s.PeerCertificates[0], node) }
	return config
}
