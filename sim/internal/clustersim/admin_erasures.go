package clustersim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// An adminErasure is one that a site has accepted.
type adminErasure struct {
	id      string
	site    *cluster // nil after a restore
	topic   string
	records []sighting
	noted   map[*cluster]string // the last receipt in the trace
	checked bool                // by the receipt of site
}

// A sighting is where the admin's search has found a record. As with the command, the brokers find its copies.
type sighting struct {
	number   int // in the ledger
	id       wire.PartitionID
	position wire.ErasedRecord // with NotStored if it is pending, or only a dead letter is left
}

func (s sighting) stored() bool { return s.position.AppendTime != wire.NotStored }

func (s sighting) pending() bool { return s.position.Offset < 0 }

// erase removes a few records of a topic, and sometimes waits for the receipt.
func (a *admin) erase(site *cluster, name string) bool {
	if site != a.active || site.image.Topic(name) == nil || name == delayTopic || kindOf(name).madeByBrokers() {
		return false
	}
	e := a.startErasure(name)
	if e != nil && a.OneIn("admin", 10) {
		a.awaitErasure(e)
	}
	return e != nil
}

// startErasure returns nil if it has found no record, or the active site has refused.
func (a *admin) startErasure(name string) *adminErasure {
	site, t := a.active, a.active.image.Topic(name)
	e := &adminErasure{id: fmt.Sprintf("20260101-000000-%06d", a.Steps%1e6), site: site, topic: name, noted: map[*cluster]string{}}
	found, ends := a.search(t)
	chosen := a.chooseErased(found)
	add := func(complete bool, records []sighting) bool {
		req := &wire.ErasureRequest{Action: wire.ErasureAdd, ID: e.id, Topics: []string{name}, Urgent: true, Complete: complete}
		for n, end := range ends { // every partition, for what has been trimmed
			req.Partitions = append(req.Partitions, wire.ErasedPartition{ID: wire.PartitionID{Topic: t.ID, Partition: int32(n)}, End: end})
		}
		for _, s := range records {
			req.Partitions[s.id.Partition].Records = append(req.Partitions[s.id.Partition].Records, s.position)
		}
		return a.command(site, req)
	}
	// Like the command, it names the pending records before it cancels them.
	if len(chosen) == 0 || !add(false, slices.DeleteFunc(slices.Clone(chosen), func(s sighting) bool { return !s.pending() })) {
		return nil
	}
	e.records = slices.DeleteFunc(chosen, func(s sighting) bool { return s.pending() && !a.cancel(s) })
	if !add(true, slices.DeleteFunc(slices.Clone(e.records), sighting.pending)) {
		a.Violate("the erasure %s cannot be completed", e.id)
	}
	for _, s := range e.records {
		a.ledger.records[s.number].erasing = true
		a.drop(s.number)
	}
	a.erasures = append(a.erasures, e)
	return e
}

// awaitErasure lets the producers rest after a while, since their simulation costs the most.
func (a *admin) awaitErasure(e *adminErasure) {
	wasPaused, restAt := a.clients.paused, a.Now.Mono+5*time.Second
	a.until(func() string {
		a.clients.paused = wasPaused || a.Now.Mono > restAt
		a.pass(250 * time.Millisecond)
		return a.checkErasure(e, e.site, false)
	})
	a.clients.paused = wasPaused
}

// drop releases the sites and the backups from a record and its copies.
func (a *admin) drop(number int) {
	ledgers := []*adminLedger{a.ledger}
	for _, b := range a.backups {
		ledgers = append(ledgers, b.ledger)
	}
	for _, l := range ledgers {
		for _, r := range l.withCopies(number) {
			r.dropped = true
			r.erasing = r.erasing || r.number == number && a.ledger.records[number].erasing
		}
	}
}

// cancel reports whether a delayed record was still pending.
func (a *admin) cancel(s sighting) bool {
	id, _ := s.position.Delay(s.id)
	req := &wire.CancelDelayRequest{Session: wire.DelaySession{ID: a.active.newID(), Sequence: 1}, ID: id}
	a.drop(s.number)
	return a.accepted(a.active.newClient().askLeader(a.active.shardOf(coord.DelaysTopic, s.id.String()), req, new(wire.CancelDelayResponse)))
}

// chooseErased draws up to six records. It favours recent ones, aborted ones, and those with copies.
func (a *admin) chooseErased(found []sighting) (chosen []sighting) {
	copied := map[int]bool{}
	for _, r := range a.ledger.records {
		copied[r.original] = copied[r.original] || r.rejected || r.aborted || r.original != r.number
	}
	slices.SortFunc(found, func(x, y sighting) int { return cmp.Compare(y.number, x.number) })
	for n := range 6 {
		among := slices.DeleteFunc(slices.Clone(found), func(s sighting) bool {
			return a.ledger.records[s.number].erasing || slices.Contains(chosen, s) || n%3 > 0 && !copied[s.number] && !s.pending()
		})
		if len(among) > 0 {
			chosen = append(chosen, among[a.Rand("admin").IntN(len(among))/(1+9*(n%2))])
		}
	}
	return chosen
}

// search returns the ledger's records that a topic of the active site has, or has dead letters of, and the ends of its partitions.
func (a *admin) search(t *coord.Topic) (found []sighting, ends []wire.Offset) {
	site, seen := a.active, map[int]bool{}
	add := func(value []byte, s sighting) {
		if r := a.ledger.find(value); r != nil && !seen[r.original] {
			s.number, seen[r.original] = r.original, true
			found = append(found, s)
		}
	}
	var ofLetters []func() // like the command, it reads the topic after it has found a letter
	if letters := site.image.Topic(letterTopic); letters != nil && t.Name == queueTopic {
		site.newClient().readStored(wire.PartitionID{Topic: letters.ID}, func(r *wire.Record, _ wire.Batch) {
			if e, sealed := handlertopic.Open(*r); sealed && int(e.Partition) < len(t.States) {
				value, s := slices.Clone(e.Value), sighting{id: wire.PartitionID{Topic: t.ID, Partition: e.Partition}, position: wire.ErasedRecord{Offset: e.Offset, AppendTime: wire.NotStored, Time: e.Time}}
				ofLetters = append(ofLetters, func() { add(value, s) })
			}
		})
	}
	for n := range int32(len(t.States)) {
		id := wire.PartitionID{Topic: t.ID, Partition: n}
		ends = append(ends, site.newClient().readStored(id, func(r *wire.Record, b wire.Batch) {
			add(r.Value, sighting{id: id, position: b.Position(r)})
		}))
	}
	for _, addLetter := range ofLetters {
		addLetter()
	}
	for n := int32(0); t.Name == targetTopic && int(n) < len(site.image.TopicByID(coord.DelaysTopic).States); n++ {
		ask := func(req, resp wire.Message) error {
			return site.newClient().askLeader(wire.PartitionID{Topic: coord.DelaysTopic, Partition: n}, req, resp)
		}
		site.expect(delaysearch.Each(wire.ListDelaysRequest{Shard: n, Topic: t.ID, Search: new(wire.Filter), Whole: true}, ask, func(matches []wire.DelayMatch) error {
			for _, m := range matches {
				add(m.Value, sighting{id: m.ID.Target, position: m.ID.Erased()})
			}
			return nil
		}))
	}
	return found, ends
}

// readStored visits the records of a partition, also aborted ones, and returns the offset after them.
func (cl *client) readStored(id wire.PartitionID, visit func(*wire.Record, wire.Batch)) wire.Offset {
	var d wire.Decoder
	defer d.Release()
	return cl.fetchStable(id, func(result *wire.FetchResult, from wire.Offset) {
		for _, b := range cl.c.logs.splitBatches(result.Data) {
			cl.c.expect(b.Records(&d, func(r *wire.Record) error {
				if r.Offset >= from && !b.Control() {
					visit(r, b)
				}
				return nil
			}))
		}
	})
}
