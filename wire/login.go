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
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/bearer"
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

// login authenticates a new connection. A broker without logins needs none,
// which lets clients get their credentials before a cluster requires them.
func (c *Conn) login(ctx context.Context, who *Credentials) (err error) {
	if who.Tokens != nil {
		return c.loginWithTokens(ctx, who.Tokens)
	}
	m, steps := cmp.Or(who.Mechanism, SCRAMSHA256), 0
	exchange := func(message string) (string, error) {
		var resp AuthenticateResponse
		steps++
		err := c.Do(ctx, &AuthenticateRequest{m, message}, &resp)
		return resp.Message, err
	}
	switch {
	case m.hash() != nil:
		err = scramLogin(m, who, rand.Text(), exchange)
	case m == OAuthBearer:
		err = Errorf(CodeUnauthenticated, "%s needs a source of tokens", m)
	case m != SASLPlain:
		err = Errorf(CodeUnauthenticated, "unknown mechanism %q; use %s, %s or %s", m, SCRAMSHA256, SCRAMSHA512, SASLPlain)
	case c.sock.TLS() == nil:
		err = Errorf(CodeUnauthenticated, "PLAIN would send the password unencrypted; use TLS or SCRAM")
	default:
		_, err = exchange("\x00" + who.User + "\x00" + who.Password)
	}
	if steps == 1 && errors.Is(err, CodeUnsupported) {
		return nil
	}
	return err
}

// loginWithTokens logs in, and renews the login until the connection ends.
func (c *Conn) loginWithTokens(ctx context.Context, tokens TokenSource) error {
	login := func(ctx context.Context) (int64, error) {
		token, err := tokens.Token(ctx)
		if err != nil {
			return 0, err
		}
		if err := bearer.Check(token); err != nil {
			return 0, Errorf(CodeUnauthenticated, "%v", err)
		}
		var resp AuthenticateResponse
		err = c.Do(ctx, &AuthenticateRequest{OAuthBearer, bearer.Message(token)}, &resp)
		return resp.SessionMillis, err
	}
	if remote, ok := c.sock.RemoteAddr().(*net.TCPAddr); ok && c.sock.TLS() == nil && !remote.IP.IsLoopback() {
		return Errorf(CodeUnauthenticated, "%s would send the token unencrypted; use TLS", OAuthBearer)
	}
	millis, err := login(ctx)
	if errors.Is(err, CodeUnsupported) {
		return nil
	}
	if err == nil {
		open, cancel := context.WithCancel(context.Background())
		c.mu.Lock()
		c.endRenewals = cancel
		c.mu.Unlock()
		go bearer.Renew(open, millis, login)
	}
	return err
}

// SCRAM logs in over another protocol than Teralog's. exchange sends one message to the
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
