package clustersim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// smallTable is the number of parked keys beyond which a broker stores them apart.
const smallTable = 64

// addStrict adds the group with strict order.
func (w *shares) addStrict() {
	c := w.c
	g := w.newGroup("queue-strict")
	g.byKey, g.strict = true, true
	if c.OneIn("plan strict", 2) {
		g.limit = 0
	}
	w.altering++
	w.configure([]*shareGroup{g}, func() {
		w.altering--
		w.groups = append(w.groups, g)
		if !w.deserted {
			w.startMembers()
		}
	})
}

// operateSome has the operator move all letters of the strict group, or those of some keys.
func (w *shares) operateSome() {
	random := w.c.Rand("share operator")
	classes := 1 + random.Int32N(4)
	class, sparesFlood := random.Int32N(classes), random.IntN(6) > 0
	if g := w.groups[len(w.groups)-1]; g.strict {
		w.operate(g, func(l letter) bool {
			return routeKey(l.key+"?", classes) == class && !(sparesFlood && w.sent[l.value].flood)
		})
	}
}

// checkStrict checks that failing and waiting keys hold up no others, and then has the operator clear the letters.
func (w *shares) checkStrict(g *shareGroup) {
	w.writeLate()
	w.awaitGroup(g, w.starved)
	w.stuck, w.cured = false, true
	w.awaitGroup(g, func(g *shareGroup, o *shareOutcome) string {
		if len(o.staying) > 0 {
			w.operate(g, func(letter) bool { return true })
			return fmt.Sprintf("%s still has the dead letter of %v", g.name, o.staying[0].job)
		}
		return w.undrained(g, o)
	})
}

// starved names an unfinished record of a strict group whose key has no reason to wait.
func (w *shares) starved(g *shareGroup, o *shareOutcome) string {
	waiting, failing := map[string]bool{}, map[string]bool{}
	for _, l := range o.staying {
		waiting[l.key] = true
	}
	for value, deliveries := range g.history {
		accepted := slices.ContainsFunc(deliveries, func(d *delivery) bool { return d.confirmed(ackAccept) != nil })
		ended := (accepted || o.letters[value] != nil) && !w.lossy(deliveries[0].partition) && !w.mayRepeat
		if j := w.sent[value]; g.limit == 0 && j.poison && !ended {
			failing[cmp.Or(j.key, value)] = true
		}
	}
	for _, j := range o.jobs {
		key := cmp.Or(j.key, j.value)
		if !g.mayBeFinished(j, o) && !o.revived[j.value] && !waiting[key] && !failing[key] && !(key == hotKey && w.stuck) {
			return fmt.Sprintf("%s starves %v, while %d other keys wait and %d fail", g.name, j, len(waiting), len(failing))
		}
	}
	if len(waiting) > smallTable {
		w.c.Count("keys passed many waiting ones")
	}
	if len(failing) > shareWindow {
		w.c.Count("keys passed a window of failing ones")
	}
	return ""
}

// checkStrictOrder checks that no record was handed out before each earlier one of its key, in any partition,
// was accepted or discarded. ended has the earliest times of the acceptances and the dead letters, by value.
func (w *shares) checkStrictOrder(g *shareGroup, o *shareOutcome, ended map[string]time.Duration) {
	type finish struct {
		job
		at  time.Duration // or later
		how string
	}
	movedAt, copies := map[string]time.Duration{}, map[string]job{}
	for _, m := range slices.Backward(g.moves) {
		for i, l := range m.letters {
			movedAt[l.value] = m.commitAt
			if m.redrives != nil {
				copies[l.value] = m.redrives[i].job
			}
		}
	}
	jobs := slices.DeleteFunc(slices.Clone(o.jobs), func(j job) bool { return j.key == "" || w.sent[j.value].redriven || w.lossy(j.partition) })
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(w.sent[a.value].routing, w.sent[b.value].routing) })
	earlier := map[string][]finish{}
	for _, first := range jobs {
		how, accepted := "an unfinished record", never
		for j, ok := first, true; ok; j, ok = copies[j.value] {
			certain, _ := g.deliveries(j)
			for _, before := range earlier[j.key] {
				sameRecord := before.partition == j.partition && before.offset == j.offset
				if j != first && !sameRecord && w.letterMayBeAhead(g, first) {
					continue
				}
				if before.partition != j.partition {
					before.how = "a record in an older partition"
				}
				if i := slices.IndexFunc(certain, func(d *delivery) bool { return d.sentAt < before.at }); i >= 0 {
					w.c.Violate("%s: %v overtook %s: it had its %v, and %v lasted until %v", g.name, j, before.how, certain[i], before.job, before.at)
				}
			}
			if list := earlier[j.key]; len(list) > 0 {
				w.countStrict(list[len(list)-1].how, list[len(list)-1].partition != j.partition)
			}
			for _, d := range g.history[j.value] {
				if a := d.tried(ackAccept); a != nil && w.mayRepeat { // the copy may have its letter, and yet deliver it again
					accepted = min(accepted, a.sentAt)
				}
			}
			earlier[j.key] = append(earlier[j.key], finish{j, min(ended[j.value], accepted), how})
			if at, moved := movedAt[j.value]; moved {
				earlier[j.key] = append(earlier[j.key], finish{j, min(at, accepted), "a dead letter"})
			}
			how = "a redriven record"
		}
	}
}

// letterMayBeAhead reports whether a copy without a cut may have a record's letter, and yet a state from before its
// delivery. The source had finished the key's earlier records, so the letter's redrive need not wait for their repetitions.
func (w *shares) letterMayBeAhead(g *shareGroup, j job) bool {
	return w.mayRepeat && slices.ContainsFunc(g.history[j.value], func(d *delivery) bool { return d.doubtful })
}

func (w *shares) countStrict(after string, moved bool) {
	w.c.Count("strict order after " + after)
	if moved {
		w.c.Count("strict order across added partitions")
	}
}

// grow adds a partition or two.
func (w *shares) grow() {
	c := w.c
	if c.healed {
		return
	}
	w.altering++
	c.addPartitions(shareTopic, w.partitions()+1+c.Rand("share growth").Int32N(2), func() { w.altering-- })
}

// addPartitions ignores a refusal, since another request may have come first.
func (c *cluster) addPartitions(topic string, total int32, done func()) {
	req := &wire.AlterTopicRequest{Request: c.newID(), Action: wire.TopicAddPartitions, Name: topic, Partitions: total}
	c.newClient().insist(req, req.API().NewResponse(), func(error) { done() })
}
