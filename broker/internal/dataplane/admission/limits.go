package admission

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// QuotaTable is the metadata table of the quotas set at run time.
const QuotaTable = "quotas"

type owner struct {
	scope wire.QuotaScope
	name  string
}

// QuotaKey returns the key of a quota in QuotaTable.
func QuotaKey(scope wire.QuotaScope, name string) string { return string(scope) + "/" + name }

// EncodeQuota returns the value of q in QuotaTable.
func EncodeQuota(q wire.Quota) (value []byte) {
	for _, n := range []int64{q.Bytes, q.Requests, q.Connections, q.Partitions} {
		value = wire.Append64(value, n)
	}
	if q.StoredBytes != 0 {
		value = wire.Append64(value, q.StoredBytes)
	}
	return value
}

// DecodeQuota reads an item of QuotaTable. The zero item sets no limit.
func DecodeQuota(item coord.Item) wire.Quota {
	scope, name, _ := strings.Cut(item.Key, "/")
	r := wire.NewReader(item.Value)
	q := wire.Quota{Scope: wire.QuotaScope(scope), Name: name, Bytes: r.I64(), Requests: r.I64(), Connections: r.I64(), Partitions: r.I64()}
	if r.Left() > 0 {
		q.StoredBytes = r.I64()
	}
	return q
}

// limits is one version of QuotaTable and the Defaults.
type limits struct {
	Defaults
	version int64
	quotas  map[wire.QuotaScope]cow.Map[string, wire.Quota] // by name, since a QuotaKey would allocate
}

func (l *limits) quota(o owner) wire.Quota { return cow.Get(l.quotas[o.scope], o.name) }

func (l *limits) rates(scope wire.QuotaScope, name string) Rates {
	q := l.quota(owner{scope, name})
	return Rates{q.Bytes, int(q.Requests)}
}

// Update applies the quotas in image, also to open connections. Calls must not overlap.
func (c *Controller) Update(image *coord.Image) {
	old := c.seen
	c.seen = image
	var changed []wire.ClientQuota
	for key := range image.ChangedKeys(old, ClientQuotaTable) {
		item, _ := image.Get(ClientQuotaTable, key)
		changed = append(changed, DecodeClientQuota(coord.Item{Key: key, Value: item.Value}))
	}
	if len(changed) > 0 {
		c.clients.set(changed)
	}
	c.updating.Lock()
	defer c.updating.Unlock()
	version := image.TableVersion(QuotaTable)
	if version == c.limits.Load().version {
		return
	}
	l := &limits{c.Defaults(), version, map[wire.QuotaScope]cow.Map[string, wire.Quota]{}}
	for scope, byName := range c.limits.Load().quotas {
		l.quotas[scope] = cow.Fork(byName)
	}
	for key := range image.ChangedKeys(old, QuotaTable) {
		item, _ := image.Get(QuotaTable, key)
		scope, name, _ := strings.Cut(key, "/")
		byName := l.quotas[wire.QuotaScope(scope)]
		cow.Set(&byName, name, DecodeQuota(item))
		l.quotas[wire.QuotaScope(scope)] = byName
	}
	c.limits.Store(l)
}

// Defaults returns the defaults in force.
func (c *Controller) Defaults() Defaults { return c.limits.Load().Defaults }

// SetDefaults applies d, also to open connections. Watermarks take effect at the next PollDisk.
func (c *Controller) SetDefaults(d Defaults) {
	c.updating.Lock()
	defer c.updating.Unlock()
	l := *c.limits.Load()
	l.Defaults = d
	c.limits.Store(&l)
	c.creations.Set(int64(d.CreateRate), int64(d.CreateRate))
}

// callerQuotas caches a caller's quotas for one version of the limits.
type callerQuotas struct {
	limits     *limits
	connection *Quota
	all        []*Quota
}

func (c *Controller) quotasOf(who *Caller) []*Quota {
	if who == nil || who.Tenant == "" {
		return nil
	}
	l := c.limits.Load()
	cached := who.quotas.Load()
	if cached != nil && cached.limits == l {
		return cached.all
	}
	connection := newQuota(connectionScope, "", l.Connection)
	if cached != nil && cached.limits.Connection == l.Connection {
		connection = cached.connection // with its debt
	}
	tenant := l.rates(wire.QuotaTenant, who.Tenant).or(c.config.Tenants[who.Tenant]).or(l.Tenant)
	all := slices.DeleteFunc([]*Quota{
		connection,
		c.users.get(who.Principal, userScope, who.Principal, l.rates(wire.QuotaUser, who.Principal)),
		c.tenants.get(who.Tenant, tenantScope, who.Tenant, tenant),
	}, func(q *Quota) bool { return q == nil })
	who.quotas.Store(&callerQuotas{l, connection, all})
	return all
}

// connections counts the open connections of each tenant and user.
type connections struct {
	mu      sync.Mutex
	open    map[owner]int64
	callers map[*Caller]struct{}
	closed  int // since forgetAbsentUsers
}

func (who *Caller) owners() [2]owner {
	return [...]owner{{wire.QuotaTenant, who.Tenant}, {wire.QuotaUser, who.Principal}}
}

// Connect counts a connection until Disconnect, or refuses it. Superusers are
// never refused, so that they can always correct a quota.
func (c *Controller) Connect(who *Caller) error {
	c.connections.mu.Lock()
	defer c.connections.mu.Unlock()
	for _, o := range who.owners() {
		if limit := c.limits.Load().quota(o).Connections; limit > 0 && c.connections.open[o] >= limit && !who.Superuser {
			c.CountRefusal(wire.LimitConnections, who.Addr)
			return overQuota(wire.NoLimit, time.Second, "%s %s may have %d connections to each broker", o.scope, o.name, limit)
		}
	}
	for _, o := range who.owners() {
		c.connections.open[o]++
	}
	c.connections.callers[who] = struct{}{}
	return nil
}

// Disconnect undoes Connect.
func (c *Controller) Disconnect(who *Caller) {
	c.connections.mu.Lock()
	defer c.connections.mu.Unlock()
	delete(c.connections.callers, who)
	for _, o := range who.owners() {
		if c.connections.open[o]--; c.connections.open[o] == 0 {
			delete(c.connections.open, o)
		}
	}
	if c.connections.closed++; c.connections.closed > len(c.connections.open) { // which pays for the scan
		c.connections.closed = 0
		c.forgetAbsentUsers()
	}
}

// forgetAbsentUsers drops the quotas of users without a connection or a debt, since the subjects of tokens come and go.
func (c *Controller) forgetAbsentUsers() {
	now := c.config.Now()
	paid := func(b *mem.Bucket) bool { return b == nil || b.Wait(now) == 0 }
	for name, value := range c.users.byKey.Range {
		q := value.(*Quota)
		switch {
		case c.connections.open[owner{wire.QuotaUser, name.(string)}] > 0 || !paid(q.bytes) || !paid(q.requests):
			q.absentSince = 0
		case q.absentSince == 0:
			q.absentSince = now.Mono
		case now.Mono-q.absentSince > time.Minute: // a new quota grants a burst
			c.users.byKey.Delete(name)
		}
	}
}

// Callers returns the connected callers, in any order.
func (c *Controller) Callers() []*Caller {
	c.connections.mu.Lock()
	defer c.connections.mu.Unlock()
	return slices.Collect(maps.Keys(c.connections.callers))
}
