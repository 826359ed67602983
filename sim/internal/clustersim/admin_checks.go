package clustersim

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// quietTime exceeds the time for which most findings wait before they appear.
const quietTime = 32 * time.Second

// finish ends the faults and the writes, mends what health reports, and checks the outcome.
func (a *admin) finish() {
	a.endDrill(a.standby, "")
	a.failBack(a.standby, "")
	for _, site := range a.sites() {
		site.faults.heal()
	}
	a.clients.pause()
	a.checkWrites(a.active, a.sealed)
	a.unsealAll()
	a.watchErasures(quietTime)
	a.until(func() string { return cmp.Or(a.followHealth(), a.unfinishedJob(), a.pendingDelays(), a.leftovers()) })
	a.until(a.unconfirmedErasure)
	if a.standby != nil {
		a.awaitCut()
	}
	for _, name := range []string{plainTopic, compactedTopic, tieredTopic, targetTopic, queueTopic} {
		a.checkRecords(a.active.newClient().readTopic(name), a.ledger, func(r *owedRecord) bool { return r.destination() == name })
	}
	a.clients.stopped = true
}

// followHealth does what the manual says for each finding that a command explains, and returns any finding.
func (a *admin) followHealth() (finding string) {
	for _, site := range a.sites() {
		resp := new(wire.HealthResponse)
		site.expect(site.newClient().ask(new(wire.HealthRequest), resp))
		for _, f := range resp.Findings {
			switch f.Kind {
			case "configuration", "clock_offset", "mirror_access": // of the simulated machines, and their keys
				continue
			case "delay_topic_blocked", "delay_topic_partitions":
				if site == a.standby && a.plan.withheld && routeOpen(a.active.image) { // records that a promotion has left wait for the clients' return
					continue
				}
				a.openRoute()
				if site == a.standby && a.active.image.Topic(delayTopic) == nil { // a mirror copies no deletion
					a.alter(site, delayTopic, "protected=false")
					a.deleteForGood(site, delayTopic)
				}
			case "dead_letters_stuck", "share_group_stuck":
				a.undelete(a.active, letterTopic)
				a.undelete(a.active, retryTopic)
				if t := site.image.Topic(queueTopic); t != nil && t.Config.Mirror == coord.MirrorSealed && a.active.image.Topic(queueTopic) == nil { // left from its time as the source
					a.undelete(site, letterTopic)
					a.undelete(site, retryTopic)
				}
			case "share_keys_waiting":
				if site == a.standby && a.active.image.Topic(queueTopic) == nil { // a mirror copies no deletion
					a.giveUpCopy(queueTopic)
				}
			case "delays_overdue":
				if site == a.standby && a.active.image.Topic(queueTopic) == nil { // retries of a deleted queue, left from its time as the source
					a.giveUpCopy(retryTopic)
				}
			case "purge_overdue":
				if strings.Contains(f.Cause, "/quarantine/") || strings.HasSuffix(f.Cause, "more of this kind") { // which only an operator deletes
					continue
				}
			case "mirror_failed":
				a.mendMirror()
			case "mirror_stalled":
				if !a.giveUpCopy(f.Cause) {
					a.mendMirror()
				}
			}
			finding = fmt.Sprintf("health reports %s: %s", f.Kind, f.Cause)
			a.Note(finding)
		}
	}
	a.unsealAll()
	a.discardLetters()
	return finding
}

func (a *admin) unsealAll() {
	for _, k := range topicKinds {
		if a.sealed[k.name] {
			a.setSealed(k.name, false)
		}
	}
}

// openRoute gives the delay topic, if there is one, an open target with as many partitions.
func (a *admin) openRoute() {
	site := a.active
	if site.image.Topic(delayTopic) == nil {
		return
	}
	a.bringBack(targetTopic)
	if a.sealed[targetTopic] {
		a.setSealed(targetTopic, false)
	}
	switch source, target := len(site.image.Topic(delayTopic).States), len(site.image.Topic(targetTopic).States); {
	case source > target:
		a.grow(site, targetTopic, source)
	case source < target:
		a.grow(site, delayTopic, target)
	}
}

// discardLetters reads the dead letters and trims them, which lets the keys of a strict queue go on.
func (a *admin) discardLetters() (letters []handlertopic.Envelope) {
	site := a.active
	t := site.image.Topic(letterTopic)
	if t == nil || t.Config.Held() && !a.alter(site, letterTopic, "hold=off") {
		return nil
	}
	for n := range int32(len(t.States)) {
		id := wire.PartitionID{Topic: t.ID, Partition: n}
		records, end := site.newClient().readPartition(id)
		for _, record := range records {
			e, sealed := handlertopic.Open(record)
			if r := a.ledger.find(e.Value); sealed && r != nil {
				r.finished = true
				letters = append(letters, e)
			}
		}
		if len(records) > 0 {
			a.accepted(site.newClient().askLeader(id, &wire.TrimRequest{Topic: id.Topic, Partition: n, Before: end}, new(wire.TrimResponse)))
		}
	}
	return letters
}

func (a *admin) unfinishedJob() string {
	for _, r := range a.ledger.records {
		if r.isJob() && r.owed() && !r.finished {
			return fmt.Sprintf("%v is neither accepted nor a dead letter (rejected: %v)", r, r.rejected)
		}
	}
	return ""
}

// pendingDelays names what the active site has yet to deliver.
func (a *admin) pendingDelays() string {
	site := a.active
	if t := site.image.Topic(delayTopic); t != nil {
		for n := range int32(len(t.States)) {
			id := wire.PartitionID{Topic: t.ID, Partition: n}
			if start, stable := site.newClient().bounds(id); start < stable {
				return site.name(id) + " still holds records"
			}
		}
	}
	for n := range int32(len(site.image.TopicByID(coord.DelaysTopic).States)) {
		resp := new(wire.ListDelaysResponse)
		site.expect(site.newClient().askLeader(wire.PartitionID{Topic: coord.DelaysTopic, Partition: n}, &wire.ListDelaysRequest{Shard: n}, resp))
		if len(resp.Targets) > 0 {
			a.undelete(site, targetTopic) // for which they wait without a finding
			a.undelete(site, retryTopic)
			return fmt.Sprintf("delayed records are pending for %s: %+v", site.name(resp.Targets[0].ID), resp.Targets[0])
		}
	}
	return ""
}

// leftovers names a deleted topic that a site has not forgotten.
func (a *admin) leftovers() string {
	for _, site := range a.sites() {
		for _, t := range site.image.DeletedTopics() {
			return fmt.Sprintf("the deletion of %s has not ended", t.Name)
		}
	}
	return ""
}

// checkWrites verifies that each topic of a site takes a write, unless it is sealed by the admin.
func (a *admin) checkWrites(site *cluster, sealed map[string]bool) {
	for _, k := range topicKinds {
		if site.image.Topic(k.name) != nil && !sealed[k.name] && !k.madeByBrokers() {
			a.checkWrite(site, k.name)
		}
	}
}

func (a *admin) checkWrite(site *cluster, name string) {
	probe := wire.Record{Key: []byte("probe"), Value: []byte("probe"), Headers: []wire.Header{{Key: []byte("delay"), Value: []byte("0")}}}
	id, client := wire.PartitionID{Topic: site.image.Topic(name).ID}, site.newClient()
	a.until(func() (pending string) {
		site.await("a write has no response", func(done func()) {
			client.produceOnce(id, []wire.Record{probe}, func(r wire.ProduceResult) {
				if r.Code != wire.CodeOK {
					pending = fmt.Sprintf("%s takes no writes: %v %s", name, r.Code, r.Message)
				}
				done()
			})
		})
		return pending
	})
}

// checkRecords verifies that a topic has no record twice and no erased one, and each owed one that belongs there.
func (a *admin) checkRecords(records []wire.Record, l *adminLedger, belongs func(*owedRecord) bool) {
	found := map[*owedRecord]bool{}
	for _, record := range records {
		r := l.find(record.Value)
		if r != nil && found[r] {
			a.Violate("%v is there twice", r)
		}
		if r != nil && r.aborted {
			a.Violate("%v was aborted, but can be read", r)
		}
		if r != nil && r.erased {
			a.Violate("%v is erased, but can be read", r)
		}
		found[r] = true
	}
	for _, r := range l.records {
		if belongs(r) && r.owed() && !found[r] {
			a.Violate("%v is lost", r)
		}
	}
}
