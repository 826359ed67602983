package clustersim

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/disksearch"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// An adminErasure is one that a site has accepted.
//
// The search for retries and letters uses the Go client, which cannot run in the simulator.
// So only records without such copies are erased, and the statements that wait for that search are ignored:
// its own, and those between a mirror and its source. Each site is checked by its own receipt instead.
type adminErasure struct {
	id      string
	site    *cluster
	topic   *coord.Topic
	records []*owedRecord
}

// erase removes a few records of a topic, and in half of the cases waits for the receipt.
func (a *admin) erase(site *cluster, name string) bool {
	t := site.image.Topic(name)
	if site != a.active || t == nil || name == delayTopic || kindOf(name).madeByBrokers() {
		return false
	}
	e := &adminErasure{id: fmt.Sprintf("20260101-000000-%06d", a.Steps%1e6), site: site, topic: t}
	req := &wire.ErasureRequest{Action: wire.ErasureAdd, ID: e.id, Topics: []string{name}, Urgent: true, Complete: true}
	candidates := slices.DeleteFunc(slices.Clone(a.ledger.records), func(r *owedRecord) bool {
		return r.topic != name || !r.owed() || r.offset < 0 || r.isJob() && r.number%rejectedEvery == 0 || int(r.partition) >= len(t.States)
	})
	for n := 0; n < 4 && len(candidates) > 0; n++ {
		r := candidates[len(candidates)-1-a.Rand("admin").IntN(len(candidates))/(1+9*(n%2))] // every other one is recent
		id := wire.PartitionID{Topic: t.ID, Partition: r.partition}
		if position, found := site.newClient().locate(id, r); found && !slices.Contains(e.records, r) {
			e.records = append(e.records, r)
			_, end := site.newClient().bounds(id)
			req.Partitions = append(req.Partitions, wire.ErasedPartition{ID: id, End: end, Records: []wire.ErasedRecord{position}})
		}
	}
	if len(e.records) == 0 || !a.command(site, req) {
		return false
	}
	for _, r := range e.records {
		r.dropped = true
		for _, b := range a.backups {
			if r.number < len(b.ledger.records) {
				b.ledger.records[r.number].dropped = true
			}
		}
	}
	a.erasures = append(a.erasures, e)
	if a.OneIn("admin", 2) && !t.Config.Held() {
		a.until(func() string { return a.checkErasure(e, site, false) })
	}
	return true
}

// locate returns the position of a record, if it can be read now.
func (cl *client) locate(id wire.PartitionID, r *owedRecord) (position wire.ErasedRecord, found bool) {
	at := wire.FetchPartition{Topic: id.Topic, Partition: id.Partition, Offset: r.offset, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1}
	resp := new(wire.FetchResponse)
	cl.c.expect(cl.askLeader(id, &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1, Partitions: []wire.FetchPartition{at}}, resp))
	var d wire.Decoder
	defer d.Release()
	for b, err := range wire.Batches(resp.Partitions[0].Data) {
		cl.c.expect(err)
		cl.c.expect(b.Records(&d, func(stored *wire.Record) error {
			if stored.Offset == r.offset && bytes.Equal(stored.Value, r.value()) {
				position, found = b.Position(stored), true
			}
			return nil
		}))
	}
	return position, found
}

// checkErasure returns what a site's receipt waits for. If that is nothing, it searches the site's files.
func (a *admin) checkErasure(e *adminErasure, site *cluster, final bool) (pending string) {
	resp := new(wire.ErasureResponse)
	site.expect(site.newClient().ask(&wire.ErasureRequest{ID: e.id}, resp))
	if len(resp.Erasures) == 0 || resp.Erasures[0].Records < int64(len(e.records)) { // no mirror has brought it
		if site == e.site {
			a.Violate("the erasure %s has the receipts %v", e.id, resp.Erasures)
		}
		return ""
	}
	var named []string
	for _, s := range resp.Erasures[0].Statements {
		switch {
		case s.Subject == "copies" || strings.Contains(s.Subject, "mirror") || strings.Contains(s.Subject, "source"):
		case s.State >= wire.ErasureHeld:
			a.helpErasure(e)
			return fmt.Sprintf("the erasure %s of %s is %v%s: %s: %s", e.id, e.topic.Name, s.State, a.where(site), s.Subject, s.Detail)
		case s.State == wire.ErasureRemains:
			named = append(named, s.Subject)
		}
	}
	a.searchSite(site, e, named)
	for _, r := range e.records {
		r.erased = r.erased || final && site == a.active
		for _, b := range a.backups {
			if b.site == site && r.number < len(b.ledger.records) {
				b.ledger.records[r.number].erased = true
			}
		}
	}
	a.Count("erasure checked" + a.where(site))
	return ""
}

// helpErasure ends the holds on its topic, and mends the mirror.
func (a *admin) helpErasure(e *adminErasure) {
	for _, site := range a.sites() {
		if inTrash(site.image, e.topic.Name) && site.image.AnyTopic(e.topic.Name).Config.Held() {
			a.undelete(site, e.topic.Name)
		}
		if t := site.image.Topic(e.topic.Name); t != nil && t.Config.Held() {
			a.alter(site, t.Name, "hold=off")
		}
	}
	if a.phase == copying {
		a.mendMirror()
	}
}

// searchSite verifies that no disk and no tiered object has an erased record, but for the places that the receipt names. Backups are checked by restoring them.
func (a *admin) searchSite(site *cluster, e *adminErasure, named []string) {
	disks := []*vfs.MemFS{a.tiers[site].store}
	for _, n := range site.nodes {
		disks = append(disks, n.fs)
	}
	for i, disk := range disks {
		disksearch.Walk(disk, func(name string, content []byte) {
			isNamed := strings.HasPrefix(name, "/backups/") || slices.ContainsFunc(named, func(subject string) bool {
				place, _, isQuarantine := strings.Cut(subject, " on node ")
				return isQuarantine && strings.Contains(name, place) || strings.Contains(subject, "quarantine/") && strings.HasPrefix(name, tierDir+"/quarantine/")
			})
			for _, r := range e.records {
				if !isNamed && !r.restored && bytes.Contains(content, r.value()) {
					a.Violate("%v is erased, but %s on disk %d%s has it", r, name, i, a.where(site))
				}
			}
		})
	}
}

func (a *admin) unconfirmedErasure() string {
	for _, e := range a.erasures {
		for _, site := range a.sites() {
			if pending := a.checkErasure(e, site, true); pending != "" {
				return pending
			}
		}
	}
	return ""
}
