package admission

import (
	"cmp"
	"maps"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// ClientQuotaTable holds one item for each wire.ClientQuota.
	ClientQuotaTable = "client.quotas"
	// MaxClientName is how many bytes of a client's name count.
	MaxClientName = 255

	anonymousUser = "ANONYMOUS" // as in Kafka
	maxClientRate = 1 << 50
	maxAllowances = 1 << 16 // clients choose their names

	// maxThrottleWait lets clients notice the end of ThrottleClients, whatever their debt.
	maxThrottleWait = 250 * time.Millisecond
)

// ClientQuotaOp returns the write that sets or removes q. Its user must be valid.
func ClientQuotaOp(q wire.ClientQuota) coord.Op {
	key := q.User + "\x00" + q.Limit + "\x00" + q.Client
	return coord.Op{Table: ClientQuotaTable, Key: key, Value: wire.Append64(nil, math.Float64bits(q.Value)), Delete: q.Value == 0}
}

// ClientQuotas returns the quotas in ClientQuotaTable, ascending by user.
func ClientQuotas(image *coord.Image) (all []wire.ClientQuota) {
	for item := range image.Items(ClientQuotaTable, "") {
		all = append(all, DecodeClientQuota(item))
	}
	return all
}

// DecodeClientQuota reads an item of ClientQuotaTable.
func DecodeClientQuota(item coord.Item) wire.ClientQuota {
	user, rest, _ := strings.Cut(item.Key, "\x00")
	limit, client, _ := strings.Cut(rest, "\x00")
	value := math.Float64frombits(wire.NewReader(item.Value).U64())
	return wire.ClientQuota{User: user, Client: client, Limit: limit, Value: value}
}

// StoredClientQuota returns the Value that ClientQuotaTable has for q, or 0.
func StoredClientQuota(image *coord.Image, q wire.ClientQuota) float64 {
	item, _ := image.Get(ClientQuotaTable, ClientQuotaOp(q).Key)
	return math.Float64frombits(wire.NewReader(item.Value).U64())
}

// SetClient records what the client calls itself.
func (who *Caller) SetClient(name string) {
	if name = name[:min(len(name), MaxClientName)]; name != who.ClientName() {
		who.client.Store(new(strings.Clone(name)))
	}
}

// ClientName returns what SetClient recorded.
func (who *Caller) ClientName() string {
	if name := who.client.Load(); name != nil {
		return *name
	}
	return ""
}

type clientKey struct {
	user, client string
	traffic      Traffic
}

// An allowance is a client quota with its wildcards filled in.
type allowance struct {
	rule         clientKey
	user, client string
}

// clientRates holds bytes per second by user and then by client. It is immutable.
type clientRates struct {
	users cow.Map[string, *cow.Map[string, trafficRates]]
}

// trafficRates is indexed by Traffic; 0 sets no limit.
type trafficRates [max(Writes, Reads) + 1]int64

// with returns r after changes. A Value of 0 removes a quota.
func (r clientRates) with(changes []wire.ClientQuota) clientRates {
	next, traffic := cow.Fork(r.users), map[string]Traffic{wire.ProduceRate: Writes, wire.FetchRate: Reads}
	for _, q := range changes {
		t, enforced := traffic[q.Limit]
		if !enforced {
			continue
		}
		clients := cow.Get(next, q.User)
		if clients == nil {
			clients = new(cow.Map[string, trafficRates])
		} else if clients == cow.Get(r.users, q.User) {
			clients = new(cow.Fork(*clients))
		}
		rates := cow.Get(*clients, q.Client)
		rates[t] = int64(min(q.Value, maxClientRate))
		cow.Set(clients, q.Client, rates)
		if cow.Len(*clients) == 0 {
			clients = nil
		}
		cow.Set(&next, q.User, clients)
	}
	return clientRates{next}
}

// clientQuotas enforces the client quotas.
type clientQuotas struct {
	rates atomic.Pointer[clientRates] // nil: there are none

	mu         sync.Mutex
	allowances map[allowance]*Quota
	nextSweep  time.Duration
	stored     clientRates
	throttle   int64 // see ThrottleClients
}

// ThrottleClients replaces the client quotas by one rate for each client name. 0 restores them.
func (c *Controller) ThrottleClients(rate int64) {
	c.clients.mu.Lock()
	defer c.clients.mu.Unlock()
	c.clients.throttle = rate
	clear(c.clients.allowances)
	c.clients.publish()
}

// set applies changed quotas. A Value of 0 removes one.
func (c *clientQuotas) set(quotas []wire.ClientQuota) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stored = c.stored.with(quotas)
	c.publish()
}

func (c *clientQuotas) publish() {
	rates := c.stored
	if rate := float64(c.throttle); rate > 0 {
		rates = clientRates{}.with([]wire.ClientQuota{
			{Client: wire.Wildcard, Limit: wire.ProduceRate, Value: rate}, {Client: wire.Wildcard, Limit: wire.FetchRate, Value: rate}})
	}
	if cow.Len(rates.users) == 0 {
		c.rates.Store(nil)
	} else {
		c.rates.Store(&rates)
	}
}

// clientQuota returns the most specific client quota of the caller, or nil.
func (c *Controller) clientQuota(who *Caller, t Traffic) *Quota {
	rates := c.clients.rates.Load()
	if rates == nil || t == Control || who == nil || who.Tenant == "" {
		return nil
	}
	user, client := cmp.Or(who.Principal, anonymousUser), who.ClientName()
	for _, u := range [...]string{user, wire.Wildcard, ""} {
		clients := cow.Get(rates.users, u)
		if clients == nil {
			continue
		}
		for _, name := range [...]string{cmp.Or(client, wire.Wildcard), wire.Wildcard, ""} {
			if rate := cow.Get(*clients, name)[t]; rate > 0 {
				return c.clients.get(clientKey{u, name, t}.allowanceOf(user, client), rate, c.config.Now())
			}
		}
	}
	return nil
}

func (rule clientKey) allowanceOf(user, client string) allowance {
	a := allowance{rule: rule}
	if rule.user != "" {
		a.user = user
	}
	if rule.client != "" {
		a.client = client
	}
	return a
}

func (a allowance) String() string {
	text := [...]string{Writes: "the writes", Reads: "the fetches"}[a.rule.traffic]
	if a.rule.client != "" {
		text += " of client " + strconv.Quote(a.client)
	}
	if a.user != "" {
		text += " of user " + a.user
	}
	return text
}

// get returns the state of an allowance. When there are too many, it forgets those
// without a debt, and new clients share one until that has made space.
func (c *clientQuotas) get(a allowance, rate int64, now mem.Now) *Quota {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.allowances) >= maxAllowances && now.Mono >= c.nextSweep {
		c.nextSweep = now.Mono + 10*time.Second
		maps.DeleteFunc(c.allowances, func(_ allowance, q *Quota) bool { return q.bytes.Wait(now) == 0 })
	}
	if len(c.allowances) >= maxAllowances && c.allowances[a] == nil {
		a.client = a.rule.client
	}
	q := c.allowances[a]
	if q == nil || q.rates.Bytes != rate {
		q = newQuota(clientScope, a.String(), Rates{Bytes: rate})
		if c.throttle > 0 {
			q.maxWait = maxThrottleWait
		}
		c.allowances[a] = q
	}
	return q
}
