package admission

import (
	"net/netip"
	"sync/atomic"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// A Caller is the client behind a connection. The nil Caller is the broker
// itself, to which no quota or access rule applies.
type Caller struct {
	Principal string // empty on a broker without logins
	Superuser bool
	Tenant    string     // empty for calls without a connection, which only topic quotas limit
	Addr      string     // remote host:port
	Host      netip.Addr // of Addr, if that is an IP address
	Encrypted bool
	Guard     Guard  // nil: everything is allowed
	Protocol  string // native, kafka or http
	Software  string // as the client reports it
	Expires   int64  // only over HTTP: the end of its token in Unix milliseconds, or 0

	// Gate holds the responses back until their audit events are durable. nil: nobody waits.
	Gate *transport.Gate

	revoked atomic.Bool
	roles   atomic.Pointer[roles]  // see SetRoles
	client  atomic.Pointer[string] // see SetClient
	quotas  atomic.Pointer[callerQuotas]

	requests, produced, fetched atomic.Int64
	unread                      atomic.Int64
}

type roles struct {
	identity string
	names    []string
}

// SetRoles replaces the results of Identity and Roles, also for requests in progress.
func (who *Caller) SetRoles(identity string, names []string) {
	who.roles.Store(&roles{identity, names})
}

// Roles returns the caller's roles as ACLs name them. The slice must not be changed.
func (who *Caller) Roles() []string {
	if r := who.roles.Load(); r != nil {
		return r.names
	}
	return nil
}

// Identity returns the text from which auth.Resolve restores the caller's rights on any
// broker. It equals Principal unless the caller has logged in with a token.
func (who *Caller) Identity() string {
	if r := who.roles.Load(); r != nil {
		return r.identity
	}
	return who.Principal
}

// AddUnread changes the bytes of memory that the caller's responses hold, and returns the
// total. A nil caller holds none.
func (c *Caller) AddUnread(bytes int64) int64 {
	if c == nil {
		return 0
	}
	return c.unread.Add(bytes)
}

// Usage counts a caller's admitted requests, the bytes of those that write, and the
// bytes of the batches that it has fetched.
type Usage struct{ Requests, Produced, Fetched int64 }

// Usage returns the totals so far.
func (who *Caller) Usage() Usage {
	return Usage{who.requests.Load(), who.produced.Load(), who.fetched.Load()}
}

func (who *Caller) count(bytes int, t Traffic) {
	if who == nil {
		return
	}
	if who.requests.Add(1); t == Writes {
		who.produced.Add(int64(bytes))
	}
}

// A Guard makes access decisions.
type Guard interface {
	Allows(who *Caller, op wire.Op, t wire.ResourceType, name string) bool
	// Forbids reports whether a rule denies the operation, rather than none allowing it.
	Forbids(who *Caller, op wire.Op, t wire.ResourceType, name string) bool
	// Deny records a denial and returns its error.
	Deny(who *Caller, op wire.Op, t wire.ResourceType, name string) error
}

// NewCaller returns an unauthenticated caller for a new connection.
func (c *Controller) NewCaller(tenant, addr string, encrypted bool) *Caller {
	remote, _ := netip.ParseAddrPort(addr)
	return &Caller{
		Tenant: tenant, Addr: addr, Host: remote.Addr().Unmap().WithZone(""), Encrypted: encrypted,
	}
}

// May reports whether the caller may perform an operation. Use it to filter
// listings, and Authorize for everything else.
func (who *Caller) May(op wire.Op, t wire.ResourceType, name string) bool {
	return who == nil || who.Guard == nil || !who.revoked.Load() && (who.Superuser || who.Guard.Allows(who, op, t, name))
}

// Authorize returns DENIED, and has that audited, unless the caller may perform an operation.
func (who *Caller) Authorize(op wire.Op, t wire.ResourceType, name string) error {
	if who.May(op, t, name) {
		return nil
	}
	return who.Guard.Deny(who, op, t, name)
}

// Revoke denies everything from now on, also to requests in progress.
func (who *Caller) Revoke() { who.revoked.Store(true) }

// Restricted reports whether ACLs apply to the caller.
func (who *Caller) Restricted() bool { return who != nil && who.Guard != nil && !who.Superuser }
