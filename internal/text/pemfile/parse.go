package pemfile

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/teralog/teralog/internal/text/textfile"
)

// Certificates returns the certificates in text, at least one. Any other or damaged block is an error.
func Certificates(text []byte) ([]*x509.Certificate, error) {
	blocks, err := decode(text, "certificate")
	if err != nil {
		return nil, err
	}
	certs := make([]*x509.Certificate, len(blocks))
	for i, b := range blocks {
		if b.Type != "CERTIFICATE" {
			return nil, fmt.Errorf("the file holds a %s; only certificates belong there", strings.ToLower(b.Type))
		}
		if certs[i], err = x509.ParseCertificate(b.Bytes); err != nil {
			return nil, fmt.Errorf("certificate %d: %w", i+1, err)
		}
	}
	return certs, nil
}

// Pool returns the CAs in text, at least one. Unlike Certificates it skips the blocks that it
// cannot use, since public bundles have certificates that package x509 refuses.
func Pool(text []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if pool.AppendCertsFromPEM(normalize(text)) {
		return pool, nil
	}
	_, err := Certificates(text)
	return nil, cmp.Or(err, errors.New("the file holds no certificate without PEM headers"))
}

// KeyPair returns a certificate chain with its key. Both may come from one file.
func KeyPair(cert, key []byte) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(normalize(cert), normalize(key))
	if err != nil {
		_, certErr := decode(cert, "certificate")
		_, keyErr := decode(key, "private key")
		err = cmp.Or(certErr, keyErr, err)
	}
	return pair, err
}

// PrivateKey returns the PKCS #8 key that text begins with.
func PrivateKey(text []byte) (crypto.Signer, error) {
	blocks, err := decode(text, "private key")
	if err != nil {
		return nil, err
	}
	key, _ := x509.ParsePKCS8PrivateKey(blocks[0].Bytes)
	if signer, ok := key.(crypto.Signer); ok {
		return signer, nil
	}
	return nil, errors.New("the file holds no private key in PKCS #8")
}

// decode returns all blocks of text, at least one. Errors call the expected content what.
func decode(text []byte, what string) (blocks []*pem.Block, _ error) {
	if len(text) == 0 {
		return nil, fmt.Errorf("the %s file is empty", what)
	}
	text = normalize(text)
	for b, rest := pem.Decode(text); b != nil; b, rest = pem.Decode(rest) {
		if b.Type == "ENCRYPTED PRIVATE KEY" || b.Headers["DEK-Info"] != "" {
			return nil, errors.New("the private key is encrypted; decrypt it with `openssl pkey`")
		}
		blocks = append(blocks, b)
	}
	switch begun := bytes.Count(text, []byte("\n-----BEGIN")); {
	case begun > len(blocks): // pem.Decode skips damaged blocks
		return nil, fmt.Errorf("a PEM block in the %s file is damaged or incomplete", what)
	case len(blocks) == 0:
		return nil, fmt.Errorf("the file holds no %s in PEM; convert DER or PKCS #12 with openssl", what)
	}
	return blocks, nil
}

// normalize returns text as pem.Decode needs it, with an LF before each line. Bytes that
// are not text give no lines.
func normalize(text []byte) (normal []byte) {
	lines, _ := textfile.Lines(text)
	for _, line := range lines {
		normal = append(normal, '\n')
		normal = append(normal, separateFiles.Replace(strings.TrimSpace(line))...)
	}
	return normal
}

// separateFiles restores the line end between a file that lacked its last one and the next file.
var separateFiles = strings.NewReplacer("----------BEGIN", "-----\n-----BEGIN", "-----\uFEFF-----BEGIN", "-----\n-----BEGIN")
