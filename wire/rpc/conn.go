package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// DialOptions are the settings of a connection. The zero value of each field
// means the default named.
type DialOptions struct {
	Client   string // the client's name
	Software string // its program and version

	// TLS encrypts the connection; nil does not. Without a ServerName that of the
	// certificate must be the host dialled.
	TLS *tls.Config

	// Credentials log the connection in; nil does not.
	Credentials *wire.Credentials

	Pool        *mem.Pool     // requests and responses; default a pool shared by all connections
	MaxResponse int           // greatest response frame taken, inclusive, 64 MiB less 4
	MaxInFlight int           // requests waiting for their response, 100, or less if the broker says so
	Silence     time.Duration // the connection fails if a call waits and nothing arrives for so long, 2 min
	SendTimeout time.Duration // for a request to make no progress, 30 s
}

// dialPool serves connections that name no pool.
var dialPool = mem.NewPool("connections")

// maxConnResponse is the default of DialOptions.MaxResponse: what fits the
// largest buffer a pool has.
const maxConnResponse = mem.MaxBuf - sizeLen

// A Conn is one connection to a broker. Requests are pipelined: many may be in
// flight, and responses come in any order. All methods may be called from any
// goroutine.
//
// # Reading and writing
//
// Unless it renews a token, a Conn has no goroutine while nothing is in flight. A caller that finds the send
// queue without a writer sends what the socket takes at once, and a temporary
// goroutine sends the rest. One goroutine at a time holds the reading turn:
//
//   - Do takes the reading turn if it is free and then reads on the caller's
//     goroutine until its own response has come, delivering others on the way.
//     So a lone Do writes and reads with no change of goroutine.
//   - Do that finds the turn taken waits to be woken by the reader.
//   - Go takes the turn if it is free and gives it to a goroutine.
//   - A Do that has its response, or whose context ended, gives the turn to
//     a goroutine if other calls still wait, and otherwise frees it. The
//     goroutine reads until no call waits, then frees the turn and ends.
//
// Freeing the turn and checking that no call waits are one step under the mutex,
// and so are registering a call and checking whether the turn is free; hence a
// call that waits always has a reader. What has been read of a frame
// stays with the Conn, so the turn can change hands in the middle of one. A
// call whose context ended stays registered, as an orphan, until its response
// has come and was thrown away.
type Conn struct {
	sock    *transport.Socket
	pool    *mem.Pool
	limit   int // of a response frame's size
	silence time.Duration
	hello   wire.HelloResponse
	slots   chan struct{} // one per request in flight
	traffic transport.Stats
	out     transport.SendQueue
	reader  func() // readAll, made once

	versions [wire.NumAPIs]int32 // the agreed one of each API

	receiving atomic.Bool // see Receiving; the holder of the reading turn stores

	// mu guards the fields below, and is shared with out.
	mu         sync.Mutex
	calls      map[uint32]*exchange // by correlation; nil: the connection has ended
	last       uint32               // correlation of the newest request
	sentOneWay bool                 // requests that get no response have been sent
	free       []*exchange          // ended ones, for the next calls
	reading    bool                 // the reading turn is taken
	turn       uint64               // changes whenever it changes hands
	stopped    bool                 // its holder was told to check its context
	used       time.Time            // when it was last released
	watch      watch

	progressed time.Time // see Transferring

	endRenewals func() // set after a login with a token

	// The fields below belong to the holder of the reading turn.
	in       transport.FrameReader
	deadline time.Time
	arriving arrival
}

// oneWay is the bit of a correlation number that marks a request without a
// response, so that a refusal of one by the transport is known for what it is.
const oneWay = 1 << 31

// Dial connects to addr and says Hello; ctx bounds it all.
func Dial(ctx context.Context, d wire.Dialer, addr string, o DialOptions) (*Conn, error) {
	if o.Pool == nil {
		o.Pool = dialPool
	}
	orDefault(&o.MaxResponse, maxConnResponse)
	orDefault(&o.MaxInFlight, 100)
	orDefault(&o.Silence, 2*time.Minute)
	orDefault(&o.SendTimeout, 30*time.Second)
	nc, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", wire.ErrNotSent, err)
	}
	if o.TLS != nil {
		if nc, err = dialTLS(ctx, nc, addr, o); err != nil {
			return nil, fmt.Errorf("%w: %w", wire.ErrNotSent, err)
		}
	}
	c := newConn(nc, o)
	if err := c.Do(ctx, &wire.HelloRequest{Client: o.Client, Software: o.Software}, &c.hello); err != nil {
		c.Close()
		if _, refused := errors.AsType[wire.Code](err); !refused && ctx.Err() != context.Canceled {
			err = fmt.Errorf("%w; no response in the native protocol, so this may be a Kafka or HTTP port", err)
		}
		return nil, fmt.Errorf("hello to %s: %w: %w", addr, wire.ErrNotSent, err)
	}
	if n := int(c.hello.MaxInFlight); n > 0 && n < o.MaxInFlight {
		c.slots = make(chan struct{}, n)
	}
	c.agree()
	if o.Credentials != nil {
		if err := c.login(ctx, o.Credentials); err != nil {
			c.Close()
			if o.Credentials.Tokens != nil {
				return nil, fmt.Errorf("log in with a token: %w: %w", wire.ErrNotSent, err)
			}
			return nil, fmt.Errorf("log in as %.80q: %w: %w", o.Credentials.User, wire.ErrNotSent, err)
		}
	}
	return c, nil
}

func newConn(nc net.Conn, o DialOptions) *Conn {
	c := &Conn{
		sock:    transport.NewSocket(nc, o.SendTimeout),
		pool:    o.Pool,
		limit:   min(o.MaxResponse, maxConnResponse),
		silence: o.Silence,
		slots:   make(chan struct{}, o.MaxInFlight),
		calls:   map[uint32]*exchange{},
	}
	c.reader = c.readAll
	for a := range c.versions {
		c.versions[a] = noVersion
	}
	c.versions[wire.APIHello] = 0
	c.out.Init(c.sock, &c.mu, c.pool, (*connObserver)(c), &c.traffic)
	c.in.Init(c.sock, c.pool)
	return c
}

// noVersion says that an API is not spoken on both sides.
const noVersion = -1

// agree chooses the version of each API: the greatest both sides speak.
func (c *Conn) agree() {
	for _, r := range c.hello.APIs {
		if a := r.API; a.Known() && r.Min <= a.MaxVersion() && r.Max >= a.MinVersion() {
			c.versions[a] = int32(min(a.MaxVersion(), r.Max))
		}
	}
}

// Hello returns the broker's response to Hello.
func (c *Conn) Hello() wire.HelloResponse { return c.hello }

// Err returns why the connection ended, nil while it has not.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.out.ErrLocked()
}

// Close ends the connection. Calls in flight fail with net.ErrClosed, and with
// ErrConnLost or ErrNotSent.
func (c *Conn) Close() { c.fail(net.ErrClosed) }

// Do sends req and waits until resp is filled in. resp must not alias the
// response; use DoBuf for one that does. An error wraps
//
//   - ErrNotSent: no byte of the request left, so it had no effect;
//   - ErrConnLost, or CodeTimeout if ctx ended first: it may have had one;
//   - the Code the broker answered, in an *Error.
func (c *Conn) Do(ctx context.Context, req, resp wire.Message) error {
	b, err := c.DoBuf(ctx, req, resp)
	if b != nil {
		b.Release()
	}
	return err
}

// DoBuf is Do for a response with byte slices that alias it, which are valid
// until the caller releases the buffer. It is nil with an error, and without
// one for requests that get no response.
func (c *Conn) DoBuf(ctx context.Context, req, resp wire.Message) (*mem.Buf, error) {
	p, err := c.Begin(ctx, req, resp)
	if err != nil {
		return nil, err
	}
	return p.await(ctx)
}

// A Pending is a call that Begin began. Wait must be called, once.
type Pending struct{ x *exchange }

// Begin is the first half of Do: requests begun later are sent behind req. Its
// errors are those of Do.
func (c *Conn) Begin(ctx context.Context, req, resp wire.Message) (Pending, error) {
	if err := c.awaitSlot(ctx); err != nil {
		return Pending{}, fmt.Errorf("%w: %w", wire.ErrNotSent, err)
	}
	c.probe()
	x := c.newExchange(resp)
	if _, err := c.begin(x, req); err != nil {
		return Pending{}, err
	}
	return Pending{x}, nil
}

// Wait is the second half of Do.
func (p Pending) Wait(ctx context.Context) error {
	b, err := p.await(ctx)
	if b != nil {
		b.Release()
	}
	return err
}

func (p Pending) await(ctx context.Context) (*mem.Buf, error) {
	x := p.x
	if ended, err := x.conn.await(ctx, x); !ended {
		return nil, err // x belongs to the reader now
	}
	b, err := x.result()
	x.release()
	return b, err
}

// awaitSlot waits until fewer than the greatest number of calls are in flight.
func (c *Conn) awaitSlot(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case c.slots <- struct{}{}:
		return nil
	default:
	}
	select {
	case c.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Go sends req and returns. done is called exactly once, possibly before Go has returned, when resp
// is filled in or the request has failed. It must not block, since other calls need its goroutine.
// Byte slices in resp are valid until it returns. If as many calls are in flight as may be, it fails at once with
// ErrNotSent and CodeBusy. Errors are those of Do.
func (c *Conn) Go(req, resp wire.Message, done func(error)) {
	x := c.newExchange(resp)
	x.done = done
	c.start(x, req)
}

// GoBuf is Go for a response with byte slices that alias it: done gets the
// buffer they lie in and releases it, as with DoBuf.
func (c *Conn) GoBuf(req, resp wire.Message, done func(*mem.Buf, error)) {
	x := c.newExchange(resp)
	x.doneBuf = done
	c.start(x, req)
}

// start begins a call of Go.
func (c *Conn) start(x *exchange, req wire.Message) {
	select {
	case c.slots <- struct{}{}:
	default:
		x.fail(fmt.Errorf("%w: %w: %d calls in flight", wire.ErrNotSent, wire.CodeBusy, cap(c.slots)))
		return
	}
	c.probe()
	read, err := c.begin(x, req)
	if err != nil {
		x.fail(err)
		return
	}
	if read {
		go c.reader()
	}
}
