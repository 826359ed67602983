package access

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/text/units"
)

const (
	protectedByLogins = "required logins"
	protectedByTrail  = "an audit trail"
	// trailKeptFor is followed by a duration, which a longer one satisfies.
	trailKeptFor = "an audit trail that is kept for "
	forever      = "ever"

	maxProtections = 32
)

// protections returns this cluster's; see manageapi.Entries.
func protections(h *host.Host) []string {
	all := slices.Clone(h.Protections)
	if h.Logins.Required {
		all = append(all, protectedByLogins)
	}
	if !h.Trail.Enabled {
		return all
	}
	all = append(all, protectedByTrail)
	switch t := h.Image().TopicByID(coord.AuditTopic); {
	case t == nil:
	case t.Config.Held():
		all = append(all, "a hold on its audit trail", trailKeptFor+forever)
	case t.Config.RetentionAge == 0:
		all = append(all, trailKeptFor+forever)
	default:
		all = append(all, trailKeptFor+units.FormatDuration(t.Config.RetentionAge))
	}
	return all
}

// missing returns the source's protections that here lacks.
func missing(source, here []string) []string {
	return slices.DeleteFunc(slices.Clone(source), func(p string) bool {
		wanted := keptFor([]string{p})
		// A trail that does not exist has no retention to compare.
		return slices.Contains(here, p) || wanted > 0 && cmp.Or(keptFor(here), wanted) >= wanted
	})
}

// keptFor returns the retention of the audit trail among some protections, or 0.
func keptFor(all []string) time.Duration {
	for _, p := range all {
		if text, ok := strings.CutPrefix(p, trailKeptFor); ok {
			d, _ := units.ParseDuration(text)
			return cmp.Or(d, math.MaxInt64)
		}
	}
	return 0
}

// NoteProtections stores the source's protections, and the given sentences on copies that lack those of their topics.
// It follows Sync.
func (c Copier) NoteProtections(co *task.Coro, topics []string) error {
	source := &c.Listings.settings.Entries
	if len(c.Groups) == 0 && c.Refresh { // Sync has not asked
		var fresh manageapi.Entries
		req := manageapi.EntriesRequest{Cluster: c.Cluster, VersionOnly: true}
		if err := c.Upstream.Manage(co, manageapi.MirrorGroupSettings, req, &fresh); err != nil {
			return err
		}
		*source = fresh
	}
	report := accessReportOf(c.Image(), c.Name)
	report.Topics = abridged(topics, "%d more topics lack a protection")
	switch {
	case len(c.Groups) > 0 && !c.Listings.settings.loaded:
	case source.Protections == nil && source.Logins.Required: // the mirror's user may not see them
		report.Protections = []string{protectedByLogins, protectedByTrail}
	default:
		report.Protections = source.Protections[:min(len(source.Protections), maxProtections)]
	}
	return c.store(co, report)
}

// CheckLogins refuses to copy a Teralog cluster that requires logins into one that does not.
func (c Copier) CheckLogins(co *task.Coro) error {
	if c.Logins.Required || c.FromKafka() || c.Access.User == "" && c.Access.Cert == "" { // such a source admits no mirror without a login
		return nil
	}
	var source manageapi.Entries
	err := c.Upstream.Manage(co, manageapi.MirrorGroupSettings, manageapi.EntriesRequest{Cluster: c.Cluster, VersionOnly: true}, &source)
	if err == nil && source.Logins.Required {
		return host.Refusef("the source requires logins and this cluster does not, so anyone could read the copies; set auth on every broker here first")
	}
	return err
}

// weaknesses says where this cluster would guard access or audit less than the source did.
func (r accessReport) weaknesses(h *host.Host) []string {
	if lacks := missing(r.Protections, protections(h)); len(lacks) > 0 {
		return append([]string{fmt.Sprintf("the source has protections that this cluster lacks: %.200q", lacks)}, r.Topics...)
	}
	return r.Topics
}
