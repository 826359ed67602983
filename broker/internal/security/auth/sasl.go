package auth

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/teralog/teralog/wire"
)

const maxMessageBytes = 4 << 10

var (
	escapeName   = strings.NewReplacer("=", "=3D", ",", "=2C").Replace
	unescapeName = strings.NewReplacer("=3D", "=", "=2C", ",").Replace
)

// A scram is the server's side of one SCRAM exchange.
type scram struct {
	user               string
	header             string // gs2 header
	clientNonce, nonce string
	transcript         string
	verifier           wire.Verifier
}

// parseClientFirst accepts flag,[a=user],n=user,r=nonce. The flag y is valid
// because channel binding is never offered.
func parseClientFirst(message string) (*scram, bool) {
	f := strings.SplitN(message, ",", 5)
	if len(f) != 4 || len(message) > maxMessageBytes || f[0] != "n" && f[0] != "y" {
		return nil, false
	}
	name, hasName := strings.CutPrefix(f[2], "n=")
	nonce, hasNonce := strings.CutPrefix(f[3], "r=")
	s := &scram{user: unescapeName(name), header: f[0] + "," + f[1] + ",", clientNonce: nonce, transcript: f[2] + "," + f[3]}
	return s, hasName && escapeName(s.user) == name && (f[1] == "" || f[1] == "a="+name) &&
		hasNonce && nonce != "" && !strings.ContainsFunc(nonce, func(r rune) bool { return r <= ' ' || r > '~' })
}

// challenge returns the server-first message.
func (s *scram) challenge(v wire.Verifier, serverNonce string) string {
	s.verifier, s.nonce = v, s.clientNonce+serverNonce
	message := fmt.Sprintf("r=%s,s=%s,i=%d", s.nonce, base64.StdEncoding.EncodeToString(v.Salt), v.Iterations)
	s.transcript += "," + message
	return message
}

// finish checks the client-final message and returns the server-final one.
//
// Older librdkafka repeats its own nonce before the full one. Exactly that form
// is accepted too; the proof still covers the server's nonce.
func (s *scram) finish(message string) (string, bool) {
	signed, encoded, _ := strings.Cut(message, ",p=")
	binding := "c=" + base64.StdEncoding.EncodeToString([]byte(s.header)) + ",r="
	proof, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if err != nil || strings.ContainsAny(encoded, "\r\n") || signed != binding+s.nonce && signed != binding+s.clientNonce+s.nonce {
		return "", false
	}
	signature, ok := s.verifier.CheckProof(s.transcript+","+signed, proof)
	return "v=" + base64.StdEncoding.EncodeToString(signature), ok
}

// parseBearer accepts the message of RFC 7628: flag,[a=user], and then key=value pairs, with
// a byte 1 before each pair and two at the end. It ignores all keys but auth.
func parseBearer(message string) (token, user string, ok bool) {
	body, ended := strings.CutSuffix(message, "\x01\x01")
	header, pairs, _ := strings.Cut(body, ",\x01")
	flag, asUser, complete := strings.Cut(header, ",")
	name, named := strings.CutPrefix(asUser, "a=")
	user = unescapeName(name)
	if !ended || !complete || flag != "n" && flag != "y" || named != (name != "") || escapeName(user) != name {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		key, value, isPair := strings.Cut(pair, "=")
		if !isPair || key == "" || key == "auth" && token != "" {
			return "", "", false
		}
		if key == "auth" {
			if token, ok = cutBearer(value); !ok || token == "" {
				return "", "", false
			}
		}
	}
	return token, user, ok
}

// parsePlain accepts [user] NUL user NUL password.
func parsePlain(message string) (user, password string, ok bool) {
	f := strings.SplitN(message, "\x00", 4)
	if len(f) != 3 || len(message) > maxMessageBytes || f[0] != "" && f[0] != f[1] {
		return "", "", false
	}
	return f[1], f[2], true
}
