package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Options configure a Client. Only Servers is required.
type Options struct {
	// Servers are the bootstrap brokers, as host:port. The client discovers the
	// others.
	Servers []string

	// Name identifies this client in the brokers' logs and client quotas.
	Name string

	// Dialer opens connections; nil is a net.Dialer.
	Dialer wire.Dialer

	// TLS encrypts all connections; nil means plaintext. Without a ServerName, a
	// broker's certificate must match the host dialled. The config must not be
	// modified afterwards. See TLSFiles.
	TLS *tls.Config

	// Credentials log every connection in. If nil, they come from TERALOG_USER
	// and TERALOG_PASSWORD_FILE, or TERALOG_TOKEN_FILE, where those are set; see Login.
	Credentials *wire.Credentials

	// Tracer carries trace context from producers to handlers; nil: none.
	Tracer Tracer

	// Logger gets failures, retries and group assignments, never records; nil: no log.
	// Metrics, if not nil, gets a Sample of each Activity. Both are called concurrently
	// and with locks held, so they must not block or use this client.
	Logger  *slog.Logger
	Metrics func(Sample)

	// DialTimeout bounds one attempt to connect, Hello included. 0 is 10 s after the look-up of the name.
	DialTimeout time.Duration

	// RequestTimeout bounds an admin call with its retries (CreateTopic gets 10 ms
	// more per partition), one produce request, and one fetch beyond its MaxWait. The
	// last two may take longer while a slow link keeps moving their bytes. It also bounds
	// the flush in a producer's Close. 0 is 30 s.
	RequestTimeout time.Duration

	// BackoffMin and BackoffMax bound the wait between attempts, which
	// doubles from one failure to the next. 0 is 20 ms and 2 s.
	BackoffMin, BackoffMax time.Duration

	// MetadataMaxAge is how often metadata in use is refreshed when nothing
	// fails, and so how soon added partitions are noticed. 0 is 15 s.
	MetadataMaxAge time.Duration
}

func (o *Options) fill() error {
	if len(o.Servers) == 0 {
		return errors.New("client: no servers given")
	}
	for _, addr := range o.Servers {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return fmt.Errorf("client: server %q is not host:port: %w", addr, err)
		}
	}
	if o.DialTimeout < 0 || o.RequestTimeout < 0 || o.BackoffMin < 0 || o.BackoffMax < 0 || o.MetadataMaxAge < 0 {
		return errors.New("client: timeouts and intervals must not be negative")
	}
	// A broker that relays HTTP requests must not log in as its environment says.
	if _, relayed := o.Dialer.(interface{ RelaysLogin() }); o.Credentials == nil && !relayed {
		var err error
		if o.Credentials, err = LoginFromEnv().Credentials(); err != nil {
			return fmt.Errorf("client: %w", err)
		}
	}
	o.Servers = slices.Clone(o.Servers)
	if o.Dialer == nil {
		o.Dialer = &net.Dialer{}
	}
	orDefault(&o.Name, "teralog-go")
	orDefault(&o.RequestTimeout, 30*time.Second)
	orDefault(&o.MetadataMaxAge, 15*time.Second)
	orDefault(&o.BackoffMin, 20*time.Millisecond)
	orDefault(&o.BackoffMax, max(2*time.Second, o.BackoffMin))
	return nil
}

// orDefault sets *v to d if it is the zero value.
func orDefault[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}

// frames holds what connections read and producers send, for every client of
// the process: warm memory is worth more than the name of its last user.
var frames = mem.NewPool("client")

// A Client is a handle on one cluster. It creates producers and consumers and
// makes admin calls. It is safe for concurrent use.
type Client struct {
	o        Options
	start    time.Time
	back     retry.Backoff
	conns    *conns
	meta     *metadata
	causes   causes
	observer *observer
	tracing  tracing

	coordinators  coordinators
	delaySessions delaySessions

	ctx    context.Context // ends with Close
	cancel context.CancelFunc

	mu     sync.Mutex
	closed bool
	users  map[interface{ Close() error }]struct{} // open producers and consumers
}

// New returns a client. It does not connect yet, so a wrong address is reported by the
// first call.
func New(o Options) (*Client, error) {
	if err := o.fill(); err != nil {
		return nil, err
	}
	c := &Client{o: o, start: time.Now(), back: retry.Backoff{Min: o.BackoffMin, Max: o.BackoffMax},
		users: map[interface{ Close() error }]struct{}{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.observer = newObserver(&o)
	c.tracing = tracing{o.Tracer}
	c.coordinators.c = c
	c.conns = newConns(c)
	c.meta = newMetadata(c)
	return c, nil
}

// Close closes the producers and consumers made by the client and its connections, and
// leaves no goroutine behind. It returns the errors of their Close, so nil means that no
// buffered record was given up. The producers flush at the same time, for up to RequestTimeout.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	users := slices.Collect(maps.Keys(c.users))
	c.users = nil
	c.mu.Unlock()

	// Producers go first: a group must not commit its input while the output is still buffered.
	errs := make([]error, len(users))
	var flushes sync.WaitGroup
	for i, u := range users {
		if p, ok := u.(*Producer); ok {
			flushes.Go(func() { errs[i] = p.Close() })
		}
	}
	flushes.Wait()
	for i, u := range users {
		if _, closed := u.(*Producer); !closed {
			errs[i] = u.Close()
		}
	}
	c.cancel()
	c.conns.close()
	return errors.Join(errs...)
}

// adopt ties the life of a producer or consumer to the client's.
func (c *Client) adopt(u interface{ Close() error }) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return ErrClosed
	}
	c.users[u] = struct{}{}
	return nil
}

func (c *Client) disown(u interface{ Close() error }) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.users, u)
}

// now is the time on the monotonic clock since the client was made; every
// deadline and back-off counts on it.
func (c *Client) now() time.Duration { return time.Since(c.start) }

// bounded returns ctx with the end of an admin call.
func (c *Client) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	return c.boundedBy(ctx, c.o.RequestTimeout)
}

func (c *Client) boundedBy(ctx context.Context, most time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, most)
	stop := context.AfterFunc(c.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}
