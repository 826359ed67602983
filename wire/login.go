package wire

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/text/textfile"
)

// Credentials log a connection in. They print and marshal without the password.
type Credentials struct {
	User      string
	Password  string    `json:"-"`
	Mechanism Mechanism // default SCRAMSHA256; SASLPlain requires TLS

	// Tokens, unless nil, replaces the other fields: the connection logs in by OAuthBearer,
	// and again before each token expires. That requires TLS, except on loopback.
	Tokens TokenSource `json:"-"`
}

// A TokenSource supplies OAuth access tokens; see client.TokenFile and package client/oauth.
type TokenSource interface {
	// Token returns the newest valid token. It is called concurrently: for each new connection,
	// and when half of the time that a connection's token had left has passed. So it should cache.
	// A client gives up after an error with CodeUnauthenticated, and retries after others.
	Token(ctx context.Context) (string, error)
}

// Format implements fmt.Formatter.
func (c Credentials) Format(f fmt.State, _ rune) { io.WriteString(f, c.User+":***") }

const maxPassword = 1024

func checkPassword(s string) error {
	switch {
	case s == "" || len(s) > maxPassword:
		return fmt.Errorf("a password has 1 to %d bytes", maxPassword)
	case !utf8.ValidString(s):
		return errors.New("the password is not UTF-8; the encoding may be Latin-1 or Windows-1252")
	case strings.ContainsFunc(s, unicode.IsControl):
		return errors.New("the password contains a control character")
	}
	return nil
}

// ParsePasswordFile returns the only non-blank line of a text file, without
// surrounding space. Errors never quote the text.
func ParsePasswordFile(text []byte) (string, error) {
	lines, err := textfile.Lines(text)
	if err != nil {
		return "", err
	}
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.TrimSpace(line) == "" })
	if len(lines) != 1 {
		return "", fmt.Errorf("expected one line with the password, found %d", len(lines))
	}
	password := strings.TrimSpace(lines[0])
	if err := checkPassword(password); err != nil {
		return "", err
	}
	return password, nil
}

// SCRAM runs the client's side of a SCRAM login. exchange sends one message to the
// server and returns its response.
func (c *Credentials) SCRAM(exchange func(message string) (string, error)) error {
	m := cmp.Or(c.Mechanism, SCRAMSHA256)
	if m.hash() == nil {
		return Errorf(CodeUnauthenticated, "%.40q is not a SCRAM mechanism", m)
	}
	return scramLogin(m, c, rand.Text(), exchange)
}

func scramLogin(m Mechanism, who *Credentials, nonce string, exchange func(string) (string, error)) error {
	first := "n=" + strings.NewReplacer("=", "=3D", ",", "=2C").Replace(who.User) + ",r=" + nonce
	challenge, err := exchange("n,," + first)
	if err != nil {
		return err
	}
	fullNonce, v, ok := parseChallenge(challenge)
	if !ok || !strings.HasPrefix(fullNonce, nonce) || len(fullNonce) == len(nonce) {
		return Errorf(CodeUnauthenticated, "the broker sent an invalid SCRAM challenge")
	}
	v.Mechanism = m
	proof, err := v.derive(who.Password)
	if err != nil {
		return err
	}
	final := "c=biws,r=" + fullNonce
	authMessage := first + "," + challenge + "," + final
	subtle.XORBytes(proof, proof, m.mac(v.StoredKey, authMessage))
	got, err := exchange(final + ",p=" + base64.StdEncoding.EncodeToString(proof))
	if want := base64.StdEncoding.AppendEncode([]byte("v="), m.mac(v.ServerKey, authMessage)); err == nil && !hmac.Equal([]byte(got), want) {
		return Errorf(CodeUnauthenticated, "the broker could not prove that it knows the user")
	}
	return err
}

// parseChallenge parses r=nonce,s=salt,i=iterations.
func parseChallenge(s string) (nonce string, v Verifier, ok bool) {
	s, ok = strings.CutPrefix(s, "r=")
	nonce, s, _ = strings.Cut(s, ",s=")
	encoded, count, _ := strings.Cut(s, ",i=")
	salt, err := base64.StdEncoding.Strict().DecodeString(encoded)
	n, _ := strconv.ParseUint(count, 10, 32)
	return nonce, Verifier{Salt: salt, Iterations: uint32(n)}, ok && err == nil && MinIterations <= n && n <= MaxIterations
}
