package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/oauth"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/resolve"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// The partitions that a command works on at once. A change waits for the disks, up to a second.
const (
	maxLookups = 32
	maxChanges = 256
)

// dialer, if set, replaces the network. Tests on a fake clock need that.
var dialer wire.Dialer

const (
	defaultServer = "127.0.0.1:7400"
	dialTimeout   = 5 * time.Second
)

// A connection holds the flags that say how to reach a cluster. A profile can
// store each of them.
type connection struct {
	servers        string
	requestTimeout time.Duration
	tls            client.TLSFiles
	login          client.Login
	tokenURL       string
	tokenScope     string
}

func (n *connection) addFlags(set *flagset.Flags) {
	set.StringVar(&n.servers, "servers", cmp.Or(os.Getenv("TERALOG_SERVERS"), defaultServer), "bootstrap brokers, separated by commas (TERALOG_SERVERS)")
	set.Alias("servers", "bootstrap-server")
	set.DurationVar(&n.requestTimeout, "request-timeout", 30*time.Second, "how long to retry a failing request")
	n.tls.Flags(set.FlagSet)
	env := client.LoginFromEnv()
	set.StringVar(&n.login.User, "auth-user", env.User, "user to log in as (TERALOG_USER)")
	set.StringVar(&n.login.PasswordFile, "auth-password-file", env.PasswordFile, "file with the password of --auth-user (TERALOG_PASSWORD_FILE)")
	set.StringVar(&n.login.Mechanism, "auth-mechanism", env.Mechanism, "scram-sha-256 (the default), scram-sha-512, or plain over TLS (TERALOG_MECHANISM)")
	set.StringVar(&n.login.TokenFile, "auth-token-file", env.TokenFile, "file with an access token to log in with; read again before that expires (TERALOG_TOKEN_FILE)")
	set.StringVar(&n.tokenURL, "auth-token-url", os.Getenv("TERALOG_TOKEN_URL"), "token endpoint at which --auth-user and its password are a client's id and secret (TERALOG_TOKEN_URL)")
	set.StringVar(&n.tokenScope, "auth-token-scope", os.Getenv("TERALOG_TOKEN_SCOPE"), "scope to request from --auth-token-url (TERALOG_TOKEN_SCOPE)")
}

func (n *connection) credentials() (*wire.Credentials, error) {
	who, err := n.login.Credentials()
	if err != nil || n.tokenURL == "" {
		return who, err
	}
	if who == nil || who.Tokens != nil {
		return nil, errors.New("--auth-token-url needs the client's id in --auth-user and its secret in --auth-password-file")
	}
	grant := oauth.ClientCredentials{TokenURL: textfile.Unquote(n.tokenURL), ID: who.User, Secret: who.Password, Scope: n.tokenScope}
	tokens, err := grant.TokenSource()
	return &wire.Credentials{Tokens: tokens}, err
}

func (n *connection) options() (o client.Options, err error) {
	o = client.Options{Name: "teralog-cli", RequestTimeout: n.requestTimeout, Dialer: dialer}
	if o.Servers, err = parseServers(n.servers); err != nil {
		return o, err
	}
	if n.requestTimeout <= 0 {
		return o, usageError("--request-timeout must be positive")
	}
	if o.Credentials, err = n.credentials(); err != nil {
		return o, usageError("%w", err)
	}
	if o.TLS, err = n.tls.Config(); err != nil {
		return o, usageError("TLS: %w", err)
	}
	return o, nil
}

func parseServers(s string) ([]string, error) {
	servers := strings.FieldsFunc(textfile.Unquote(s), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(servers) == 0 {
		return nil, usageError("--servers is empty")
	}
	for _, addr := range servers {
		if _, _, err := net.SplitHostPort(addr); err != nil || strings.Contains(addr, "/") {
			return nil, usageError("--servers: %q is not host:port, such as %s", addr, defaultServer)
		}
	}
	return servers, nil
}

func (f *flags) clientOptions() (client.Options, error) {
	if err := f.applyProfile(); err != nil {
		return client.Options{}, err
	}
	return f.options()
}

// run parses args, connects, and calls do with least to most arguments.
func (f *flags) run(ctx context.Context, args []string, least, most int, do func(c *client.Client, args []string) error) error {
	return f.runLocal(ctx, args, least, most, func(args []string) error {
		return f.connect(ctx, func(c *client.Client) error { return do(c, args) })
	})
}

// runOn is run for a command without arguments that works on the result of one request.
func runOn[T any](ctx context.Context, f *flags, args []string,
	get func(*client.Client, context.Context) (T, error), do func(*client.Client, T) error) error {
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		v, err := get(c, ctx)
		if err != nil {
			return err
		}
		return do(c, v)
	})
}

// runOnNamed is runOn for a command whose one argument names what to get.
func runOnNamed[T any](ctx context.Context, f *flags, args []string,
	get func(*client.Client, context.Context, string) (T, error), do func(*client.Client, T) error) error {
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		v, err := get(c, ctx, args[0])
		if err != nil {
			return err
		}
		return do(c, v)
	})
}

// connect calls do with a client of a cluster that responds.
func (f *flags) connect(ctx context.Context, do func(*client.Client) error) error {
	o, err := f.clientOptions()
	if err != nil {
		return err
	}
	if f.doubtful && isTerminal(os.Stdin) && isTerminal(f.notes) {
		if err := confirm(ctx, os.Stdin, f.notes, false, "use the profile's login (--profile does so without asking)", "yes"); err != nil {
			return err
		}
	}
	c, err := client.New(o)
	if err != nil {
		return usageError("%w", err)
	}
	defer c.Close()
	if err := reach(ctx, o); err != nil {
		return f.advise(err)
	}
	defer announceTxnWaits(ctx, c, f.notes)()
	err = supervise(f.notes, c.LastError, func() error { return do(c) })
	if o.Credentials == nil && errors.Is(err, wire.CodeUnauthenticated) {
		return fmt.Errorf("%w (set TERALOG_USER and TERALOG_PASSWORD_FILE, or TERALOG_TOKEN_FILE)", err)
	}
	return err
}

// advise adds the flag that may be wrong to a failure to connect.
func (n *connection) advise(err error) error {
	var dial *net.OpError
	var cert *tls.CertificateVerificationError
	switch {
	case errors.As(err, &cert):
		return fmt.Errorf("%w (--tls-ca sets the trusted CAs, --tls-server-name the expected name)", err)
	case errors.As(err, new(*net.DNSError)):
		return fmt.Errorf("%w; check the name (--servers or TERALOG_SERVERS) and this host's name servers", err)
	case errors.As(err, &dial) && dial.Op != "remote error", errors.Is(err, context.DeadlineExceeded): // a TLS alert comes from a running server
		return fmt.Errorf("%w; is a broker running at %s? (--servers or TERALOG_SERVERS)", err, n.servers)
	case n.tls == (client.TLSFiles{}) && wire.CodeOf(err) == wire.CodeUnsupported && errors.Is(err, wire.ErrNotSent):
		return fmt.Errorf("%w (add --tls or --tls-ca)", err)
	}
	return err
}

// reach returns an error if none of the servers responds. The client would
// keep retrying, but the user of a command wants to know at once.
func reach(ctx context.Context, o client.Options) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(o.Servers))
	for _, addr := range o.Servers {
		go func() { results <- handshake(ctx, o, addr) }()
	}
	for range o.Servers {
		if err = <-results; errors.Is(err, wire.CodeUnauthenticated) {
			break
		}
		if err == nil || errors.Is(err, wire.CodeQuota) || errors.Is(err, wire.CodeBusy) {
			return nil
		}
	}
	return err
}

// handshake opens a connection to addr and closes it.
func handshake(ctx context.Context, o client.Options, addr string) error {
	c, err := dial(ctx, o, addr)
	if err == nil {
		c.Close()
	}
	return err
}

func dial(ctx context.Context, o client.Options, addr string) (*rpc.Conn, error) {
	d := resolve.Addr(ctx, cmp.Or[wire.Dialer](o.Dialer, &net.Dialer{}), addr)
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return rpc.Dial(ctx, d, addr, rpc.DialOptions{Client: o.Name, Software: build.Software(), TLS: o.TLS, Credentials: o.Credentials})
}
