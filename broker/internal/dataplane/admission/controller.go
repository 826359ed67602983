package admission

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/ratelimit"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// DefaultTenant is the tenant of callers that belong to no other.
const DefaultTenant = "default"

// Defaults are the limits from a broker's configuration that can change at run time.
type Defaults struct {
	Connection, Tenant, Topic Rates // for each of that kind
	CreateRate                int   // partitions per second; 0: unlimited
	Watermarks                Watermarks
	MaxConnections            int // for each protocol, whose listener enforces it; 0: unlimited
	AcceptRate                int // connections per second; likewise
}

// Config holds a broker's limits at its start.
type Config struct {
	Defaults
	Tenants map[string]Rates // overrides of Tenant
	Dirs    []*storage.Dir

	Now func() mem.Now
	// Load returns the share of the broker's capacity in use, from 0 to 1.
	Load func() float64
	// OnRefusal reports count refusals, at most once a second for each limit.
	OnRefusal func(l wire.Limit, addr string, count int64)
	// OnWatermark reports that a disk has reached or left a watermark.
	OnWatermark func(reached bool, fields ...slog.Attr)
}

// A Controller is one broker's admission control. It is safe for concurrent use.
type Controller struct {
	config      Config
	tenants     quotas[string]
	users       quotas[string]
	clients     clientQuotas
	limits      atomic.Pointer[limits]
	updating    sync.Mutex   // held to replace limits
	seen        *coord.Image // by Update
	connections connections
	shedder     shedder
	topics      quotas[wire.TopicID]
	creations   ratelimit.Limiter
	disks       work.PerDir[*disk]
	refusals    [wire.NumLimits]refusals
}

// New returns a controller whose quotas are unused.
func New(config Config) *Controller {
	c := &Controller{config: config}
	c.limits.Store(new(limits))
	c.connections.open = map[owner]int64{}
	c.clients.allowances = map[allowance]*Quota{}
	c.connections.callers = map[*Caller]struct{}{}
	c.SetDefaults(config.Defaults)
	for _, d := range config.Dirs {
		c.AddDir(d)
	}
	return c
}

// AddDir adds a data directory to those of the Config. Calls must not overlap.
func (c *Controller) AddDir(dir *storage.Dir) {
	c.disks.Add(dir, new(disk))
}

// Traffic says which quotas a request counts towards.
type Traffic uint8

// The kinds of traffic.
const (
	Control Traffic = iota // carries no records, and is never refused because of bytes
	Writes
	Reads
)

// Admit charges a request to the caller's quotas, or refuses it. A superuser's
// Control requests are exempt, so that it can always correct a quota.
func (c *Controller) Admit(who *Caller, bytes int, t Traffic) error {
	quotas := c.quotasFor(who, t)
	if len(quotas) == 0 {
		who.count(bytes, t)
		return nil
	}
	now := c.config.Now()
	for _, q := range quotas {
		if err := q.Check(now, t != Control); err != nil {
			return err
		}
	}
	for _, q := range quotas {
		q.Charge(now, int64(bytes), 1)
	}
	who.count(bytes, t)
	return nil
}

// Charge is Admit for a listener that serves first and throttles afterwards: it
// charges the request whatever the debt.
func (c *Controller) Charge(who *Caller, bytes int, t Traffic) {
	who.count(bytes, t)
	for _, q := range c.quotasFor(who, t) {
		q.Charge(c.config.Now(), int64(bytes), 1)
	}
}

// Debt returns the QUOTA error with the longest wait among the caller's quotas,
// or nil if Admit would accept a request.
func (c *Controller) Debt(who *Caller, t Traffic) (longest error) {
	for _, q := range c.quotasFor(who, t) {
		if err := q.Check(c.config.Now(), t != Control); RetryAfter(err) > RetryAfter(longest) {
			longest = err
		}
	}
	return longest
}

func (c *Controller) quotasFor(who *Caller, t Traffic) []*Quota {
	if who != nil && who.Superuser && t == Control {
		return nil
	}
	if q := c.clientQuota(who, t); q != nil {
		return append(slices.Clip(c.quotasOf(who)), q)
	}
	return c.quotasOf(who)
}

// LimitResponse lowers a response size to what the caller's quotas allow.
func (c *Controller) LimitResponse(who *Caller, bytes int64) int64 {
	for _, q := range c.quotasFor(who, Reads) {
		bytes = q.LimitResponse(bytes)
	}
	return bytes
}

// ChargeResponse charges fetched bytes to the caller's quotas.
func (c *Controller) ChargeResponse(who *Caller, bytes int64) {
	if who != nil {
		who.fetched.Add(bytes)
	}
	for _, q := range c.quotasFor(who, Reads) {
		q.Charge(c.config.Now(), bytes, 0)
	}
}

// TopicQuota returns the quota shared by the topic's partitions on this broker,
// or nil if none applies to the caller.
func (c *Controller) TopicQuota(who *Caller, t *coord.Topic) *Quota {
	if who == nil {
		return nil
	}
	l := c.limits.Load()
	rates := l.rates(wire.QuotaTopic, t.Name).or(Rates{t.Config.QuotaBytes, int(t.Config.QuotaRequests)})
	return c.topics.get(t.ID, topicScope, t.Name, rates.or(l.Topic))
}

// Forget drops the quota of a deleted topic.
func (c *Controller) Forget(id wire.TopicID) { c.topics.byKey.Delete(id) }

// AdmitPartitions charges the creation of n partitions, or refuses it.
func (c *Controller) AdmitPartitions(n int32) error {
	now := c.config.Now()
	if wait := c.creations.Wait(now); wait > 0 {
		return overQuota(wire.LimitPartitionsCreated, wait, "partition creation is limited to %d per second across all clients", c.creations.Rate())
	}
	c.creations.Take(now, min(max(int64(n), 1), coord.MaxTopicPartitions))
	return nil
}
