package clusterfile

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const clientQuotaForm = "[client-quota user NAME client NAME] with the user, the client or both"

var (
	quotaKeys = []string{"bytes", "requests", "connections", "partitions", "stored-bytes"}

	// The keys of a client quota, and in the same order their names in wire.ClientQuota.
	clientKeys   = []string{"produce-bytes", "fetch-bytes", "controller_mutation_rate", "request_percentage"}
	clientLimits = []string{wire.ProduceRate, wire.FetchRate, "controller_mutation_rate", "request_percentage"}
)

// limitsOf returns the fields that quotaKeys name.
func limitsOf(q *wire.Quota) []*int64 {
	return []*int64{&q.Bytes, &q.Requests, &q.Connections, &q.Partitions, &q.StoredBytes}
}

// maxExact is the greatest limit that a float64 holds exactly.
const maxExact = 1 << 53

func formatLimit(key string, limit float64) string {
	switch {
	case limit == 0:
		return "none"
	case strings.HasSuffix(key, "bytes") && limit <= maxExact:
		return units.FormatSize(int64(limit))
	}
	return strconv.FormatFloat(limit, 'f', -1, 64)
}

// parseLimit returns 0 for none, and for the zero entry.
func parseLimit(e entry) (float64, error) {
	text := strings.TrimSuffix(e.value(), "/s")
	n, err := strconv.ParseFloat(text, 64)
	switch {
	case e.line == 0 || slices.Contains([]string{"none", "off", "unlimited"}, strings.ToLower(text)):
		return 0, nil
	case err == nil && (strings.Trim(text, "0123456789") == "" || slices.Contains(clientKeys[2:], e.key)):
		return n, nil
	case strings.HasSuffix(e.key, "bytes"):
		size, err := units.ParseSize(text)
		return float64(size), err
	}
	return 0, fmt.Errorf("%s takes a whole number or none, not %.40q", e.key, e.value())
}

// diffLimit returns the new value of a limit and its change, if it has one.
func (p *planner) diffLimit(s *section, e entry, key string, old float64) (float64, []manageapi.Change) {
	limit, err := parseLimit(e)
	if !p.note(e.line, err) || limit == old || e.line == 0 && !p.removes() {
		return old, nil
	}
	return limit, []manageapi.Change{s.fieldChange(e, key, formatLimit(key, old), formatLimit(key, limit))}
}

func exportQuotas(image *coord.Image) (all []*section) {
	for item := range image.Items(admission.QuotaTable, "") {
		q := admission.DecodeQuota(item)
		for i, limit := range limitsOf(&q) {
			if *limit != 0 {
				lastOrNew(&all, "quota", string(q.Scope), q.Name).add(quotaKeys[i], formatLimit(quotaKeys[i], float64(min(*limit, maxExact))))
			}
		}
	}
	return all
}

func planQuota(p *planner, s *section) {
	scope, name := wire.QuotaScope(s.names[0]), s.names[1]
	item, _ := p.image.Get(admission.QuotaTable, admission.QuotaKey(scope, name))
	old, given := admission.DecodeQuota(item), p.fields(s, quotaKeys...)
	for i, key := range quotaKeys {
		const keep = wire.KeepQuota
		q := wire.Quota{Scope: scope, Name: name, Bytes: keep, Requests: keep, Connections: keep, Partitions: keep, StoredBytes: keep}
		limit, changes := p.diffLimit(s, given[key], key, float64(min(*limitsOf(&old)[i], maxExact)))
		if limit > maxExact {
			p.note(given[key].line, errors.New(key+" is too large; write none for no limit"))
			continue
		}
		*limitsOf(&q)[i] = int64(limit)
		if q.StoredBytes == 0 {
			q.StoredBytes = wire.RemoveQuota
		}
		p.add(phaseAccounts, q, map[string]int{"scope": s.line, "name": s.line}, changes...)
	}
}

func clientNames(q wire.ClientQuota) (names []string) {
	if q.User != "" {
		names = append(names, "user", q.User)
	}
	if q.Client != "" {
		names = append(names, "client", q.Client)
	}
	return names
}

func exportClientQuotas(image *coord.Image) (all []*section) {
	quotas := admission.ClientQuotas(image)
	slices.SortStableFunc(quotas, func(a, b wire.ClientQuota) int { return slices.Compare(clientNames(a), clientNames(b)) })
	for _, q := range quotas {
		if i := slices.Index(clientLimits, q.Limit); i >= 0 {
			lastOrNew(&all, "client-quota", clientNames(q)...).add(clientKeys[i], formatLimit(clientKeys[i], q.Value))
		}
	}
	return all
}

func planClientQuota(p *planner, s *section) {
	named := map[string]string{}
	for pair := range slices.Chunk(s.names, 2) {
		named[pair[0]] = pair[1]
	}
	q, given := wire.ClientQuota{User: named["user"], Client: named["client"]}, p.fields(s, clientKeys...)
	if !slices.Equal(clientNames(q), s.names) {
		p.note(s.line, errors.New("expected "+clientQuotaForm))
		return
	}
	for i, key := range clientKeys {
		var changes []manageapi.Change
		q.Limit = clientLimits[i]
		q.Value, changes = p.diffLimit(s, given[key], key, admission.StoredClientQuota(p.image, q))
		p.add(phaseAccounts, q, map[string]int{"name": s.line}, changes...)
	}
}
