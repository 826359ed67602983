package oidc

import (
	"encoding/base64"
	"encoding/json"
	"strings"

	"github.com/teralog/teralog/wire"
)

// maxTokenBytes is what the headers of an HTTP request can hold.
const maxTokenBytes = 16 << 10

func refuse(format string, args ...any) error {
	return wire.Errorf(wire.CodeUnauthenticated, format, args...)
}

var errNotJWT = refuse("the token is not a signed JWT; set the provider up to issue those for this audience")

// An object is a JSON object. Decoding into a struct would also accept names in another case.
type object map[string]any

// text returns a member that is a string, or "".
func (o object) text(name string) string {
	s, _ := o[name].(string)
	return s
}

// A token is a JWS in compact form (RFC 7515), whose signature has yet to be checked.
type token struct {
	algorithm, keyID string
	claims           object
	signed           string
	signature        []byte
}

// decode is strict, so that a token has one spelling.
func decode(s string) ([]byte, bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(s)
	return b, err == nil && !strings.ContainsAny(s, "\r\n")
}

func decodeObject(s string) (o object, ok bool) {
	b, ok := decode(s)
	return o, ok && json.Unmarshal(b, &o) == nil && o != nil
}

func parseToken(text string) (*token, error) {
	parts := strings.SplitN(text, ".", 4)
	if len(parts) != 3 || len(text) > maxTokenBytes {
		return nil, errNotJWT
	}
	header, headerOK := decodeObject(parts[0])
	claims, claimsOK := decodeObject(parts[1])
	signature, signatureOK := decode(parts[2])
	if !headerOK || !claimsOK || !signatureOK {
		return nil, errNotJWT
	}
	t := &token{header.text("alg"), header.text("kid"), claims, parts[0] + "." + parts[1], signature}
	if _, known := algorithms[t.algorithm]; !known {
		return nil, refuse("the token's algorithm is %.20q; it must be signed with RSA, ECDSA or Ed25519", t.algorithm)
	}
	if _, ok := header["crit"]; ok {
		return nil, refuse("the token has a critical extension, and none is supported")
	}
	return t, nil
}
