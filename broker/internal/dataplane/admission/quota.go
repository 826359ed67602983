package admission

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Rates are limits per second. Zero means unlimited.
type Rates struct {
	Bytes    int64
	Requests int
}

func (r Rates) or(defaults Rates) Rates {
	return Rates{cmp.Or(r.Bytes, defaults.Bytes), cmp.Or(r.Requests, defaults.Requests)}
}

// A scope is a kind of quota owner.
type scope struct {
	describe        func(name string) string
	bytes, requests wire.Limit
}

var (
	connectionScope = &scope{func(string) string { return "a connection" }, wire.LimitConnectionBytes, wire.LimitConnectionRequests}
	tenantScope     = &scope{func(name string) string { return "tenant " + name }, wire.LimitTenantBytes, wire.LimitTenantRequests}
	userScope       = &scope{func(name string) string { return "user " + name }, wire.LimitTenantBytes, wire.LimitTenantRequests}
	clientScope     = &scope{func(name string) string { return name }, wire.LimitTenantBytes, wire.LimitTenantRequests}
	topicScope      = &scope{func(name string) string { return "topic " + strconv.Quote(name) }, wire.LimitTopicBytes, wire.LimitTopicRequests}
)

// A Quota enforces Rates with a burst of one second. The nil Quota is unlimited.
//
// A request is refused only while the quota is in debt, so a batch larger than
// the burst still gets through, at the quota's rate.
type Quota struct {
	scope           *scope
	owner           string
	rates           Rates
	bytes, requests *mem.Bucket   // nil: unlimited
	maxWait         time.Duration // that a debt of bytes asks for; 0: no limit
	absentSince     time.Duration // of a user; guarded by the mutex of the connections
}

func newQuota(s *scope, name string, r Rates) *Quota {
	if r == (Rates{}) {
		return nil
	}
	return &Quota{s, s.describe(name), r, newBucket(r.Bytes), newBucket(int64(r.Requests)), 0, 0}
}

func newBucket(rate int64) *mem.Bucket {
	if rate <= 0 {
		return nil
	}
	return mem.NewBucket(rate, rate)
}

// Check returns a QUOTA error while q is in debt. A debt of bytes counts only
// for bulk requests.
func (q *Quota) Check(now mem.Now, bulk bool) error {
	if q == nil {
		return nil
	}
	var requests, bytes time.Duration
	if q.requests != nil {
		requests = q.requests.Wait(now)
	}
	if q.bytes != nil && bulk {
		bytes = q.bytes.Wait(now)
	}
	switch {
	case bytes > requests:
		return overQuota(q.scope.bytes, min(bytes, cmp.Or(q.maxWait, bytes)), "%s may use %s a second", q.owner, units.FormatSize(q.rates.Bytes))
	case requests > 0:
		return overQuota(q.scope.requests, requests, "%s may make %d requests a second", q.owner, q.rates.Requests)
	}
	return nil
}

func overQuota(l wire.Limit, wait time.Duration, format string, args ...any) error {
	return &wire.Error{Code: wire.CodeQuota, Message: fmt.Sprintf(format, args...), RetryAfter: max(wait, time.Millisecond), Limit: l}
}

// Charge uses up bytes and requests.
func (q *Quota) Charge(now mem.Now, bytes, requests int64) {
	if q == nil {
		return
	}
	if q.bytes != nil && bytes > 0 {
		q.bytes.Take(now, bytes)
	}
	if q.requests != nil && requests > 0 {
		q.requests.Take(now, requests)
	}
}

// LimitResponse lowers a response size so that its debt is about a second at most.
func (q *Quota) LimitResponse(bytes int64) int64 {
	if q == nil || q.bytes == nil {
		return bytes
	}
	return min(bytes, q.bytes.Burst())
}

// quotas holds the shared quotas of one scope.
type quotas[K comparable] struct{ byKey syncmap.Map }

// get returns the quota of key, replacing it if its rates have changed.
func (m *quotas[K]) get(key K, s *scope, name string, r Rates) *Quota {
	if r == (Rates{}) {
		return nil
	}
	for {
		v, ok := m.byKey.Load(key)
		switch {
		case !ok:
			m.byKey.LoadOrStore(key, newQuota(s, name, r))
		case v.(*Quota).rates != r:
			m.byKey.CompareAndSwap(key, v, newQuota(s, name, r))
		default:
			return v.(*Quota)
		}
	}
}
