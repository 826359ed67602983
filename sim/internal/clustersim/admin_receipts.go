package clustersim

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/sim/disksearch"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A receipt is what one site says of an erasure.
type receipt struct {
	exists  bool
	pending string   // what it waits for
	named   []string // the places in which records may remain

	mirrorConfirmed bool
}

func (a *admin) receipt(e *adminErasure, site *cluster) (r receipt) {
	resp := new(wire.ErasureResponse)
	site.expect(site.newClient().ask(&wire.ErasureRequest{ID: e.id}, resp))
	if r.exists = len(resp.Erasures) > 0; !r.exists {
		return r
	}
	if text := fmt.Sprint(resp.Erasures[0].Statements); text != e.noted[site] {
		e.noted[site] = text
		a.Note(fmt.Sprintf("the receipt of %s%s is %s", e.id, a.where(site), text))
	}
	for _, s := range resp.Erasures[0].Statements {
		switch {
		case s.State >= wire.ErasureHeld && r.pending == "":
			r.pending = fmt.Sprintf("the erasure %s of %s is %v%s: %s: %s", e.id, e.topic, s.State, a.where(site), s.Subject, s.Detail)
		case s.State == wire.ErasureRemains:
			r.named = append(r.named, s.Subject)
		case s.State == wire.ErasureConfirmed && strings.HasPrefix(s.Subject, "mirror "):
			r.mirrorConfirmed = true
		}
	}
	return r
}

// checkErasure returns what a site's receipt waits for. If that is nothing, it searches the site's
// files, and those of the mirror for which the receipt vouches.
func (a *admin) checkErasure(e *adminErasure, site *cluster, final bool) (pending string) {
	r := a.receipt(e, site)
	switch {
	case r.pending != "":
		a.helpErasure()
		return r.pending
	case !r.exists && site == e.site:
		a.Violate("the erasure %s has no receipt", e.id)
	case !r.exists && e.site != nil:
		if !a.disturbed[e.topic] { // by the end, each site has been the other's mirror or its source
			return fmt.Sprintf("no mirror has brought the erasure %s of %s", e.id, e.topic)
		}
		return ""
	}
	a.searchSite(site, e, r.named)
	e.checked = e.checked || site == e.site
	if r.mirrorConfirmed && site == a.active && a.phase == copying {
		a.searchSite(a.standby, e, a.receipt(e, a.standby).named)
		a.Count("erasure confirmed by a mirror")
	}
	for _, s := range e.recordsAt(site) {
		a.ledger.records[s.number].erased = a.ledger.records[s.number].erased || final && site == a.active
		// A backup keeps what it has in another place than the erasure has found it.
		for _, b := range a.backups {
			for _, r := range b.ledger.withCopies(s.number) {
				r.erased = r.erased || b.site == site && s.stored() && r.due == 0
			}
		}
	}
	a.Count("erasure checked" + a.where(site))
	return ""
}

// watchErasures passes some time, and checks each erasure as soon as its receipt is complete.
func (a *admin) watchErasures(d time.Duration) {
	for end := a.Now.Mono + d; a.Now.Mono < end && a.Violation == ""; {
		a.pass(min(end-a.Now.Mono, time.Second))
		for _, e := range a.erasures {
			if e.site != nil && !e.checked && a.receipt(e, e.site).pending == "" {
				a.checkErasure(e, e.site, false)
			}
		}
	}
}

// recordsAt returns the records that a site must have lost. A mirror keeps those that its source had deleted before.
func (e *adminErasure) recordsAt(site *cluster) []sighting {
	return slices.DeleteFunc(slices.Clone(e.records), func(s sighting) bool { return site != e.site && !s.pending() && !s.stored() })
}

// erasuresIn returns the erasures that the restore of a backup must apply.
func (a *admin) erasuresIn(b *adminBackup) (all []*adminErasure) {
	for _, e := range a.erasures {
		records := slices.DeleteFunc(slices.Clone(e.records), func(s sighting) bool {
			return s.number >= len(b.ledger.records) || !b.ledger.records[s.number].erased
		})
		all = append(all, &adminErasure{id: e.id, topic: e.topic, records: records, noted: map[*cluster]string{}})
	}
	return all
}

// helpErasure ends what an erasure rightly waits for: holds, a blocked delay topic, and a mirror that has stopped.
func (a *admin) helpErasure() {
	for _, site := range a.sites() {
		var held []string // also of restored copies, which have their originals' holds
		for t := range site.image.AllTopics() {
			if t.Config.Held() {
				held = append(held, t.Name)
			}
		}
		for _, name := range slices.Sorted(slices.Values(held)) {
			a.undelete(site, name)
			a.alter(site, name, "hold=off")
		}
	}
	a.openRoute()
	if a.phase == copying {
		a.mendMirror()
	}
}

// searchSite verifies that no disk and no tiered object has an erased record or a copy of one, but for the
// places that the receipt names. Backups are checked by restoring them.
func (a *admin) searchSite(site *cluster, e *adminErasure, named []string) {
	var disks []*vfs.MemFS
	for _, n := range site.nodes {
		disks = append(disks, n.fs)
	}
	if tier := a.tiers[site]; tier != nil {
		disks = append(disks, tier.store)
	}
	var erased []*owedRecord
	for _, s := range e.recordsAt(site) {
		erased = append(erased, a.ledger.withCopies(s.number)...)
	}
	copiesInTrash := slices.ContainsFunc(topicKinds, func(k topicKind) bool { return slices.Contains(named, k.name) })
	erased = slices.DeleteFunc(erased, func(r *owedRecord) bool { return r.restored || copiesInTrash && (r.isJob() || r.aborted || r.due != 0) })
	for i, disk := range disks {
		disksearch.Walk(disk, func(name string, content []byte) {
			isNamed := strings.HasPrefix(name, "/backups/") || slices.ContainsFunc(named, func(subject string) bool {
				place, _, isQuarantine := strings.Cut(subject, " on node ")
				return isQuarantine && strings.Contains(name, place) || strings.Contains(subject, "quarantine/") && strings.HasPrefix(name, tierDir+"/quarantine/")
			})
			inCut := strings.Contains(name, "/internal/@delays/") || strings.Contains(name, "/internal/@mirrors/")
			for _, r := range erased {
				if inCut && r.due != 0 && slices.Contains(named, "copy of "+e.topic) { // that statement names the copy's delayed records
					continue
				}
				if !isNamed && bytes.Contains(content, r.value()) {
					a.Violate("%v goes with erasure %s of record %d, but %s on disk %d%s has it", r, e.id, r.original, name, i+1, a.where(site))
				}
			}
		})
	}
}

// unconfirmedErasure checks each erasure at each site, once all their receipts are complete.
func (a *admin) unconfirmedErasure() string {
	for _, e := range a.erasures {
		for _, site := range a.sites() {
			if pending := a.receipt(e, site).pending; pending != "" {
				a.helpErasure()
				return pending
			}
		}
	}
	for _, e := range a.erasures {
		for _, site := range a.sites() {
			if pending := a.checkErasure(e, site, true); pending != "" {
				return pending
			}
		}
	}
	return ""
}
