package certdir

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The files of a broker's or a client's folder.
const (
	CAFile   = "ca.crt"
	CertFile = "tls.crt"
	KeyFile  = "tls.key"
)

const (
	// KeysFolder holds the CAs' keys.
	KeysFolder    = "ca-keys"
	clientsFolder = "clients"
)

// A Dir is the path of an authority's directory. One process may change it at a time.
type Dir string

// Path returns the path of a file, whose name has slashes.
func (d Dir) Path(name ...string) string {
	return filepath.Join(string(d), filepath.FromSlash(path.Join(name...)))
}

func (d Dir) keyPath(ca *x509.Certificate) string {
	return d.Path(KeysFolder, idOf(ca.PublicKey)+".key")
}

// An Entry describes a certificate.
type Entry struct {
	Folder  string    `json:"folder"` // "" for a CA
	Name    string    `json:"name"`
	Hosts   []string  `json:"hosts"`
	Issuer  string    `json:"issuer"`
	Expires time.Time `json:"expires"`

	cert *x509.Certificate
}

func newEntry(folder string, c *x509.Certificate) Entry {
	hosts := append([]string{}, c.DNSNames...)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return Entry{folder, c.Subject.CommonName, hosts, c.Issuer.CommonName, c.NotAfter, c}
}

// Create makes the directory with its first CA. It must be absent or empty.
func (d Dir) Create(now time.Time) error {
	if entries, _ := os.ReadDir(string(d)); len(entries) > 0 {
		return fmt.Errorf("%s is not empty, and nothing is overwritten; choose another directory", d)
	}
	_, err := d.addCA(nil, now)
	return err
}

func (d Dir) addCA(trusted []*x509.Certificate, now time.Time) (Entry, error) {
	a, key, err := newAuthority(now)
	if err != nil {
		return Entry{}, err
	}
	if err := WriteNew(d.keyPath(a.cert), key); err != nil {
		return Entry{}, err
	}
	return newEntry("", a.cert), d.trust(append(trusted, a.cert))
}

// trust writes ca.crt, and then its copies.
func (d Dir) trust(cas []*x509.Certificate) error {
	folders, err := d.folders()
	for _, folder := range append([]string{"."}, folders...) {
		if err == nil {
			err = writeCerts(d.Path(folder, CAFile), cas...)
		}
	}
	return err
}

func (d Dir) trusted() ([]*x509.Certificate, error) {
	cas, err := readCerts(d.Path(CAFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s has no %s; name the directory that `teralog cluster init` wrote", d, CAFile)
	}
	return cas, err
}

// signer returns the CA that signs, and all that are trusted.
func (d Dir) signer() (a authority, trusted []*x509.Certificate, err error) {
	if trusted, err = d.trusted(); err != nil {
		return a, nil, err
	}
	a.cert = trusted[len(trusted)-1]
	if a.key, err = readKey(d.keyPath(a.cert)); err != nil {
		return a, nil, fmt.Errorf("the CA's key: %w", err)
	}
	return a, trusted, nil
}

// folders returns those that have a certificate.
func (d Dir) folders() (all []string, _ error) {
	for _, parent := range []string{".", clientsFolder} {
		entries, err := os.ReadDir(d.Path(parent))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if _, err := os.Stat(d.Path(parent, e.Name(), CertFile)); err == nil || errors.Is(err, fs.ErrPermission) {
				all = append(all, path.Join(parent, e.Name()))
			}
		}
	}
	return all, nil
}

// List returns the CAs, and the certificates in the folders.
func (d Dir) List() (cas, issued []Entry, _ error) {
	trusted, err := d.trusted()
	if err != nil {
		return nil, nil, err
	}
	for _, c := range trusted {
		cas = append(cas, newEntry("", c))
	}
	folders, err := d.folders()
	for _, folder := range folders {
		chain, err := readCerts(d.Path(folder, CertFile))
		if err != nil {
			return nil, nil, err
		}
		issued = append(issued, newEntry(folder, chain[0]))
	}
	return cas, issued, err
}

// Issue writes a new key and its certificate, unless the folder has either.
func (d Dir) Issue(r Request, now time.Time, life time.Duration) (Entry, error) {
	a, trusted, err := d.signer()
	if err != nil {
		return Entry{}, err
	}
	for _, name := range []string{CertFile, KeyFile} {
		if _, err := os.Lstat(d.Path(r.folder, name)); err == nil {
			return Entry{}, fmt.Errorf("%s exists; use `teralog cert renew`, or remove %s and %s for a new key", d.Path(r.folder, name), CertFile, KeyFile)
		}
	}
	key, keyText, err := newKey()
	if err != nil {
		return Entry{}, err
	}
	c, err := a.sign(&r.template, key.Public(), now, life)
	if err != nil {
		return Entry{}, err
	}
	if err := WriteNew(d.Path(r.folder, KeyFile), keyText); err != nil {
		return Entry{}, err
	}
	if err := writeCerts(d.Path(r.folder, CAFile), trusted...); err != nil {
		return Entry{}, err
	}
	return newEntry(r.folder, c), writeCerts(d.Path(r.folder, CertFile), c)
}

// Renew signs the certificates of some folders anew, or of all. They keep their keys, which
// need not be there. It signs none that no trusted CA has issued.
func (d Dir) Renew(folders []string, now time.Time, life time.Duration) (renewed []Entry, _ error) {
	a, trusted, err := d.signer()
	if err != nil {
		return nil, err
	}
	_, issued, err := d.List()
	if err != nil {
		return nil, err
	}
	for _, folder := range folders {
		if !slices.ContainsFunc(issued, func(e Entry) bool { return e.Folder == folder }) {
			return nil, fmt.Errorf("there is no certificate in the folder %q; `teralog cert ls` lists them", folder)
		}
	}
	issued = slices.DeleteFunc(issued, func(e Entry) bool { return len(folders) > 0 && !slices.Contains(folders, e.Folder) })
	for _, e := range issued {
		if !slices.ContainsFunc(trusted, e.signedBy) {
			return nil, fmt.Errorf("no CA in %s has signed %s; remove that folder, and use `teralog cert issue`", CAFile, d.Path(e.Folder, CertFile))
		}
	}
	for _, e := range issued {
		c, err := a.sign(e.cert, e.cert.PublicKey, now, life)
		if err == nil {
			err = writeCerts(d.Path(e.Folder, CertFile), c)
		}
		if err != nil {
			return renewed, err
		}
		renewed = append(renewed, newEntry(e.Folder, c))
	}
	return renewed, nil
}

func (e Entry) signedBy(ca *x509.Certificate) bool { return e.cert.CheckSignatureFrom(ca) == nil }

// AddCA begins the replacement of the CA: it makes a new one, which signs from now on, and
// trusts both. It needs no key of the old one. While there are two, it makes no third.
func (d Dir) AddCA(now time.Time) (Entry, error) {
	trusted, err := d.trusted()
	if err != nil {
		return Entry{}, err
	}
	if len(trusted) > 1 {
		return newEntry("", trusted[len(trusted)-1]), d.trust(trusted)
	}
	return d.addCA(trusted, now)
}

// RetireCA ends the replacement: it trusts only the CA that signs, once that has signed every certificate.
func (d Dir) RetireCA() (kept Entry, _ error) {
	cas, issued, err := d.List()
	if err != nil {
		return kept, err
	}
	kept = cas[len(cas)-1]
	var stale []string
	for _, e := range issued {
		if !e.signedBy(kept.cert) {
			stale = append(stale, e.Folder)
		}
	}
	if len(stale) > 0 {
		return kept, fmt.Errorf("the old CA is still needed by %s; run `teralog cert renew`, and deploy the certificates first", strings.Join(stale, ", "))
	}
	return kept, d.trust([]*x509.Certificate{kept.cert})
}
