package oidc

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	_ "crypto/sha256" // for crypto.Hash.New
	_ "crypto/sha512"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
)

// Limits on the keys, which also bound the work for one token.
const (
	maxKeys    = 64
	minRSABits = 2048
	maxRSABits = 8192
)

// An algorithm of RFC 7518 or RFC 8037. Those with shared secrets, and "none", are left out.
type algorithm struct {
	curve string // of its keys; empty for RSA
	hash  crypto.Hash
	pss   bool
}

var algorithms = map[string]algorithm{
	"RS256": {hash: crypto.SHA256}, "RS384": {hash: crypto.SHA384}, "RS512": {hash: crypto.SHA512},
	"PS256": {hash: crypto.SHA256, pss: true}, "PS384": {hash: crypto.SHA384, pss: true}, "PS512": {hash: crypto.SHA512, pss: true},
	"ES256": {curve: "P-256", hash: crypto.SHA256}, "ES384": {curve: "P-384", hash: crypto.SHA384},
	"ES512": {curve: "P-521", hash: crypto.SHA512}, "EdDSA": {curve: "Ed25519"}, "Ed25519": {curve: "Ed25519"},
}

var curves = map[string]elliptic.Curve{"P-256": elliptic.P256(), "P-384": elliptic.P384(), "P-521": elliptic.P521()}

// A key is a public JWK (RFC 7517). Its JSON is also the stored form.
type key struct {
	Type      string   `json:"kty"`
	ID        string   `json:"kid,omitempty"`
	Algorithm string   `json:"alg,omitempty"`
	Use       string   `json:"use,omitempty"`
	Ops       []string `json:"key_ops,omitempty"`
	Curve     string   `json:"crv,omitempty"`
	N         string   `json:"n,omitempty"`
	E         string   `json:"e,omitempty"`
	X         string   `json:"x,omitempty"`
	Y         string   `json:"y,omitempty"`

	public crypto.PublicKey
}

// parsePublic returns nil unless k is a usable key for signatures.
func (k key) parsePublic() crypto.PublicKey {
	if k.Use != "" && k.Use != "sig" || k.Ops != nil && !slices.Contains(k.Ops, "verify") {
		return nil
	}
	bytes := func(s string) []byte {
		b, ok := decode(strings.TrimRight(s, "=")) // some providers pad
		if !ok {
			return nil
		}
		return b
	}
	switch {
	case k.Type == "RSA" && k.Curve == "":
		n, e := new(big.Int).SetBytes(bytes(k.N)), new(big.Int).SetBytes(bytes(k.E))
		if n.BitLen() >= minRSABits && n.BitLen() <= maxRSABits && e.BitLen() >= 2 && e.BitLen() <= 31 {
			return &rsa.PublicKey{N: n, E: int(e.Int64())}
		}
	case k.Type == "EC" && curves[k.Curve] != nil:
		if public, err := ecdsa.ParseUncompressedPublicKey(curves[k.Curve], slices.Concat([]byte{4}, bytes(k.X), bytes(k.Y))); err == nil {
			return public
		}
	case k.Type == "OKP" && k.Curve == "Ed25519" && len(bytes(k.X)) == ed25519.PublicKeySize:
		return ed25519.PublicKey(bytes(k.X))
	}
	return nil
}

// signed reports whether k has signed t.
func (k key) signed(t *token) bool {
	a := algorithms[t.algorithm]
	if a.curve != k.Curve || k.Algorithm != "" && algorithms[k.Algorithm] != a {
		return false
	}
	if public, ok := k.public.(ed25519.PublicKey); ok {
		return ed25519.Verify(public, []byte(t.signed), t.signature)
	}
	h := a.hash.New()
	io.WriteString(h, t.signed)
	switch public := k.public.(type) {
	case *ecdsa.PublicKey:
		size := (public.Params().BitSize + 7) / 8
		return len(t.signature) == 2*size &&
			ecdsa.Verify(public, h.Sum(nil), new(big.Int).SetBytes(t.signature[:size]), new(big.Int).SetBytes(t.signature[size:]))
	case *rsa.PublicKey:
		if a.pss {
			return rsa.VerifyPSS(public, a.hash, h.Sum(nil), t.signature, &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash}) == nil
		}
		return rsa.VerifyPKCS1v15(public, a.hash, h.Sum(nil), t.signature) == nil
	}
	return false
}

// A keySet is immutable. Its order does not depend on the provider's.
type keySet struct {
	Keys []key `json:"keys"`
}

// parseKeySet skips the keys that it cannot use, as RFC 7517 asks. At least one must remain.
func parseKeySet(text []byte) (set keySet, _ error) {
	var listed struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(text, &listed); err != nil {
		return set, fmt.Errorf("the key set is malformed: %w", err)
	}
	for _, raw := range listed.Keys {
		var k key
		if json.Unmarshal(raw, &k) != nil {
			continue
		}
		if k.public = k.parsePublic(); k.public != nil {
			set.Keys = append(set.Keys, k)
		}
	}
	slices.SortStableFunc(set.Keys, func(a, b key) int { return strings.Compare(a.ID, b.ID) })
	switch {
	case len(set.Keys) == 0:
		return keySet{}, errors.New("the key set has no usable key for signatures")
	case len(set.Keys) > maxKeys || len(set.encode()) > coord.MaxValueBytes:
		return keySet{}, fmt.Errorf("the key set exceeds %d keys or %d bytes", maxKeys, coord.MaxValueBytes)
	}
	return set, nil
}

func (s keySet) encode() []byte {
	text, _ := json.Marshal(s) // the type always marshals
	return text
}

var errSignature = refuse("no key of the identity provider has signed the token")

func (s keySet) signed(t *token) bool {
	return slices.ContainsFunc(s.Keys, func(k key) bool { return (t.keyID == "" || t.keyID == k.ID) && k.signed(t) })
}

func (s keySet) has(id string) bool {
	return id != "" && slices.ContainsFunc(s.Keys, func(k key) bool { return k.ID == id })
}
