package tenants

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/text/units"
)

const (
	warningShare = 0.8
	maxSeries    = 100 // tenants in a metric

	// No tenant can have these names.
	noOwner = "(none)"
	others  = "(other)"
)

// Local returns what the tenants store in the parts that this broker leads, the largest first.
func (s *Service) Local() []manageapi.TenantRow {
	image, delayed := s.node.Image(), s.delays.Sizes()
	byOwner := map[string]int64{}
	for t := range image.AllTopics() {
		if !t.Internal() {
			byOwner[t.Config.Owner] += total(image, t, s.led(t, delayed))
		}
	}
	used := map[string]int64{}
	for owner, bytes := range byOwner {
		tenant := noOwner
		if owner != "" {
			tenant = cmp.Or(auth.OwnerTenant(image, owner), admission.DefaultTenant)
		}
		used[tenant] += bytes
	}
	return sortedRows(used, nil)
}

// Sum adds up the results of Local on all brokers. A tenant with a quota gets the figure that is
// enforced, which includes offline partitions.
func (s *Service) Sum(rows []manageapi.TenantRow) []manageapi.TenantRow {
	used, limits := map[string]int64{}, map[string]int64{}
	for _, r := range rows {
		used[r.Tenant] += r.StoredBytes
	}
	for _, st := range s.statuses() {
		used[st.name], limits[st.name] = st.used, st.limit
	}
	return sortedRows(used, limits)
}

func sortedRows(used, limits map[string]int64) []manageapi.TenantRow {
	rows := []manageapi.TenantRow{}
	for name, bytes := range used {
		rows = append(rows, manageapi.TenantRow{Tenant: name, StoredBytes: bytes, LimitBytes: limits[name]})
	}
	slices.SortFunc(rows, func(a, b manageapi.TenantRow) int {
		return cmp.Or(cmp.Compare(b.StoredBytes, a.StoredBytes), strings.Compare(a.Tenant, b.Tenant))
	})
	return rows
}

func (st status) share() float64 { return float64(st.used) / float64(st.limit) }

// statuses returns the accounts that have been measured, the fullest first.
func (s *Service) statuses() (all []status) {
	for _, a := range s.directory.Load().accounts {
		if st := a.status(); st.brokers > 0 {
			all = append(all, st)
		}
	}
	slices.SortFunc(all, func(a, b status) int {
		return cmp.Or(cmp.Compare(b.share(), a.share()), strings.Compare(a.name, b.name))
	})
	return all
}

// Health reports the tenants near their quotas. All are warnings: the brokers work as configured,
// and a problem would stop a rolling restart.
func (s *Service) Health(r *health.Report) {
	for _, st := range s.statuses() {
		cause := fmt.Sprintf("tenant %s stores %d%% of its quota of %s", st.name, int64(100*st.share()), units.FormatSize(st.limit))
		command := "teralog top --match " + health.Quote(st.name)
		switch {
		case st.check(false, true) == unmeasured:
			r.Warning("tenant_unknown", cause+" or more; its writes wait for brokers that do not respond", "teralog node ls")
		case s.node.Coord().Controller() != r.Node: // every broker would find the same
		case st.used >= st.limit:
			r.Warning("tenant_full", cause+"; writes to its topics are refused", command)
		case st.share() >= warningShare:
			r.Warning("tenant_high", cause, command)
		case st.topics == 0:
			cause = fmt.Sprintf("tenant %s has a quota of stored bytes, but none of its users is the owner of a topic", st.name)
			r.Warning("tenant_unused", cause, "teralog user ls")
		}
	}
}

// capped sums up the rows beyond maxSeries.
func capped(rows []manageapi.TenantRow) []manageapi.TenantRow {
	if len(rows) <= maxSeries {
		return rows
	}
	rest := manageapi.TenantRow{Tenant: others}
	for _, r := range rows[maxSeries:] {
		rest.StoredBytes += r.StoredBytes
	}
	return append(rows[:maxSeries], rest)
}

// WriteMetrics writes the service's metrics.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	w.Family("teralog_tenant_stored_bytes", metrics.Gauge,
		"Bytes of all replicas of what this broker leads; sum over the brokers. Beyond the largest 100, the tenant is (other).", "tenant")
	for _, r := range capped(s.Local()) {
		w.Sample(float64(r.StoredBytes), r.Tenant)
	}
	fullest := s.statuses()
	fullest = fullest[:min(len(fullest), maxSeries)]
	w.Family("teralog_tenant_quota_used_bytes", metrics.Gauge, "Bytes in the whole cluster that count against a quota, for the 100 fullest tenants.", "tenant")
	for _, st := range fullest {
		w.Sample(float64(st.used), st.name)
	}
	w.Family("teralog_tenant_quota_limit_bytes", metrics.Gauge, "The quota of stored bytes, for the 100 fullest tenants.", "tenant")
	for _, st := range fullest {
		w.Sample(float64(st.limit), st.name)
	}
	w.Family("teralog_tenant_quota_refused_total", metrics.Counter, "Batches told to wait by a quota of stored bytes, for the 100 fullest tenants.", "tenant")
	for _, st := range fullest {
		w.Sample(float64(st.refused), st.name)
	}
}
