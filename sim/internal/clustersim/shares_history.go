package clustersim

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	never = time.Duration(math.MaxInt64)
	// respondTime bounds the steps of a running broker from starting a lock to writing its response.
	respondTime = 20 * time.Millisecond
)

// A delivery is a record in a response that a broker has written. Each acquisition is stored
// first, so the counts put the deliveries of a record in order, whichever brokers made them. A count repeats in
// three cases: the last delivery goes to a later session of its member, a worker resumes its lock, or a worker has given the record back.
type delivery struct {
	value           string
	partition       int32
	offset          wire.Offset
	count           int16
	session         *shareSession
	askedAt, sentAt time.Duration // by the member, and by the broker
	prompt          bool          // the broker was not paused in between
	leaderEpoch     wire.Epoch
	attempts        []*attempt
	reclaimed       bool // the broker has told a worker that it already had the lock

	inherited bool // another cluster made it; see shareCopy
	doubtful  bool // and the copy may lack it
}

// An attempt is an acknowledgement. Unless it is confirmed, it may or may not have counted.
type attempt struct {
	kind                ackType
	sentAt, confirmedAt time.Duration // or never
}

func (d *delivery) String() string {
	return fmt.Sprintf("delivery %d to %s at %v", d.count, d.session.member.name, d.sentAt)
}

// tried returns the first attempt of a kind. A worker repeats those that have failed.
func (d *delivery) tried(kind ackType) *attempt {
	return d.firstAttempt(func(a *attempt) bool { return a.kind == kind })
}

func (d *delivery) confirmed(kind ackType) *attempt {
	return d.firstAttempt(func(a *attempt) bool { return a.kind == kind && a.confirmedAt != never })
}

func (d *delivery) firstAttempt(matches func(*attempt) bool) *attempt {
	if i := slices.IndexFunc(d.attempts, matches); i >= 0 {
		return d.attempts[i]
	}
	return nil
}

// givenBackAt returns when a worker first asked that d not count, or never.
func (d *delivery) givenBackAt() time.Duration {
	if a := d.tried(ackGiveBack); a != nil {
		return a.sentAt
	}
	return never
}

func (w *shares) noteDelivery(g *shareGroup, d *delivery) {
	switch j := w.sent[d.value]; {
	case j == nil:
		w.c.Violate("%s got %q, which no one has written", g.name, d.value)
	case j.uncommitted && g.readCommitted:
		w.c.Violate("%s got %s, whose transaction is open or aborted", g.name, d.value)
	case j.unwanted && g.filtered:
		w.c.Violate("%s got %s, which its filter rules out", g.name, d.value)
	case d.count < 1 || g.limit > 0 && d.count > g.limit:
		w.c.Violate("%s got %s in %v, and its limit is %d", g.name, d.value, d, g.limit)
	}
	g.history[d.value] = append(g.history[d.value], d)
}

// A job is a record in the log.
type job struct {
	partition  int32
	offset     wire.Offset
	key, value string
}

func (j job) String() string {
	return fmt.Sprintf("%s (%s/%d at offset %d, key %q)", j.value, shareTopic, j.partition, j.offset, j.key)
}

// A letter is a dead letter, with its record as that describes it.
type letter struct {
	job
	attempts int16
	reason   string
}

// A shareOutcome is what the logs hold for a group.
type shareOutcome struct {
	jobs    []job               // that the group must finish, in order
	letters map[string][]letter // by value
	staying []letter            // those that the operator has not moved
	// revived has the values of unacknowledged writes from before a loss. The winner of that election may
	// have kept them where others had been committed, and no offset tells the two apart.
	revived map[string]bool
}

// readOutcome returns false while a transaction is open. The cluster must be healthy.
func (w *shares) readOutcome(g *shareGroup) (o *shareOutcome, stable bool) {
	c := w.c
	o = &shareOutcome{letters: map[string][]letter{}, revived: map[string]bool{}}
	for n := range w.partitions() {
		if !c.logs.eachStable(w.partition(n), g.readCommitted, func(b wire.Batch, r *wire.Record) {
			j := job{n, r.Offset, string(r.Key), string(r.Value)}
			if g.filtered && w.sent[j.value].unwanted {
				c.Count("share record filtered")
				return
			}
			o.jobs = append(o.jobs, j)
			if w.lossy(n) && !w.sent[j.value].acked && b.LeaderEpoch() < c.image.Partition(w.partition(n)).LossEpoch {
				o.revived[j.value] = true
			}
		}) {
			return nil, false
		}
	}
	for _, m := range g.moves {
		for _, l := range m.letters {
			o.letters[l.value] = append(o.letters[l.value], l)
		}
	}
	for _, r := range g.allRedrives() {
		o.jobs = append(o.jobs, r.job)
	}
	t := c.image.Topic(wire.DeadLetterTopic(g.name))
	return o, t == nil || c.logs.eachStable(wire.PartitionID{Topic: t.ID}, true, func(_ wire.Batch, r *wire.Record) {
		if l := w.openLetter(*r); r.Offset >= g.progress {
			o.letters[l.value], o.staying = append(o.letters[l.value], l), append(o.staying, l)
		}
	})
}

// eachStable visits the records of a partition, unless a transaction is open in it.
func (ins *inspector) eachStable(id wire.PartitionID, readCommitted bool, visit func(wire.Batch, *wire.Record)) bool {
	c := ins.c
	v := c.losses.leaderOf(c.image.Partition(id)).view(id)
	if v == nil || v.Stable < v.End {
		return false
	}
	aborted := v.Log.Aborted(nil, v.Start, v.End)
	var decoder wire.Decoder
	defer decoder.Release()
	for _, b := range ins.readLog(id) {
		if b.Control() || readCommitted && slices.ContainsFunc(aborted, func(a wire.AbortedTxn) bool { return a.Covers(b) }) {
			continue
		}
		c.expect(b.Records(&decoder, func(r *wire.Record) error {
			visit(b, r)
			return nil
		}))
	}
	return true
}

// mayBeFinished reports whether a record has a dead letter, or a member has tried to accept it.
func (g *shareGroup) mayBeFinished(j job, o *shareOutcome) bool {
	return o.letters[j.value] != nil || slices.ContainsFunc(g.history[j.value], func(d *delivery) bool { return d.tried(ackAccept) != nil })
}

// checkHistory checks a group that has drained.
func (w *shares) checkHistory(g *shareGroup, o *shareOutcome) {
	c, known := w.c, map[string]bool{}
	type chain struct {
		partition int32
		key       string
		redriven  bool
	}
	type finish struct {
		job
		at time.Duration // or later
	}
	latest, ended := map[chain]finish{}, map[string]time.Duration{}
	for _, j := range o.jobs {
		known[j.value] = true
		c.Count("share record checked")
		if w.lossy(j.partition) { // the group may return to before the loss, and repeat anything
			if c.Count("share group after a loss"); !g.mayBeFinished(j, o) && !o.revived[j.value] {
				c.Violate("%s has skipped %v after a loss", g.name, j)
			}
			continue
		}
		if w.sent[j.value].redriven {
			c.Count("dead letter redriven")
		}
		certain, last := g.deliveries(j)
		w.checkDeliveries(g, j, certain)
		key, at := chain{j.partition, j.key, w.sent[j.value].redriven}, w.checkEnd(g, j, last, o.letters[j.value])
		ended[j.value] = at
		if !g.byKey || g.strict || j.key == "" {
			continue
		}
		before := latest[key]
		if i := slices.IndexFunc(certain, func(d *delivery) bool { return d.sentAt < before.at }); i >= 0 {
			c.Violate("%s is out of order: %v had its %v, and %v was unfinished until %v", g.name, j, certain[i], before.job, before.at)
		}
		if at > before.at {
			latest[key] = finish{j, at}
		}
	}
	if g.strict {
		w.checkStrictOrder(g, o, ended)
	}
	for _, value := range slices.Sorted(maps.Keys(w.sent)) {
		// The outcome of a plain redrive may be unknown. Without a cut, a copy may have a redrive but not its progress.
		if j := w.sent[value]; j.redriven && (!g.strict || w.mayRepeat && !j.uncommitted) {
			continue
		}
		for _, d := range g.history[value] {
			if !known[value] && !d.doubtful && !w.lossy(d.partition) {
				c.Violate("%s got %s in %v, which the log does not have for it", g.name, value, d)
			}
		}
		for _, l := range o.letters[value] {
			if !known[value] && !w.lossy(l.partition) && !w.mayRepeat {
				c.Violate("%s has a dead letter of %v, which the log does not have for it", g.name, l.job)
			}
		}
	}
}

// deliveries returns those of a record that the group's state has known, in order, and those
// that may have been its last.
func (g *shareGroup) deliveries(j job) (certain, last []*delivery) {
	for _, d := range g.history[j.value] {
		if d.doubtful {
			last = append(last, d)
		} else {
			certain = append(certain, d)
		}
	}
	slices.SortStableFunc(certain, func(a, b *delivery) int {
		byEpoch := 0
		if a.session.member == b.session.member { // one fetch can wait while the leadership leaves and returns
			byEpoch = cmp.Compare(a.leaderEpoch, b.leaderEpoch)
		}
		return cmp.Or(cmp.Compare(a.count, b.count), cmp.Compare(g.giveBacksBefore(a), g.giveBacksBefore(b)), byEpoch, cmp.Compare(a.askedAt, b.askedAt))
	})
	if len(certain) == 0 {
		return nil, last
	}
	final := certain[len(certain)-1]
	if !final.inherited {
		last = nil
	}
	return certain, append(last, final)
}

// giveBacksBefore counts the give-backs that may have left their count to d. It orders the deliveries with one count.
func (g *shareGroup) giveBacksBefore(d *delivery) (n int) {
	for _, other := range g.history[d.value] {
		for _, a := range other.attempts {
			if a.kind == ackGiveBack && other.count == d.count && a.sentAt <= d.sentAt && other.leaderEpoch <= d.leaderEpoch {
				n++
			}
		}
	}
	return n
}

func (w *shares) checkDeliveries(g *shareGroup, j job, deliveries []*delivery) {
	for i, d := range deliveries {
		problem := ""
		if d.partition != j.partition || d.offset != j.offset {
			problem = fmt.Sprintf("came from offset %d of partition %d", d.offset, d.partition)
		} else if i > 0 {
			problem = w.checkRedelivery(g, deliveries[i-1], d)
		}
		if problem != "" {
			w.c.Violate("%s: %v %s: %v", g.name, j, problem, deliveries[:i+1])
		}
	}
}

// checkRedelivery says what is wrong with the delivery that follows d, or returns "".
func (w *shares) checkRedelivery(g *shareGroup, d, next *delivery) string {
	pause := w.shortest(g.backoff[min(d.count, 2)-1]) - 2*time.Millisecond // a stored wait is in milliseconds
	if w.c.standalone() && w.c.faults.wrongClock != nil {                  // nothing else tells how long it was down
		pause = 0
	}
	sameMember := next.session.member == d.session.member
	// The member's session on a leader in between may have taken the lock, which a count at the limit cannot show.
	viaOtherLeader := sameMember && next.count == g.limit && next.leaderEpoch > d.leaderEpoch+1
	release := d.confirmed(ackRelease)
	resumed := sameMember && next.reclaimed && release == nil // a worker keeps its lock, and its count
	switch {
	case d.confirmed(ackAccept) != nil || d.confirmed(ackReject) != nil:
		return "was delivered after it was finished"
	case d.givenBackAt() <= next.sentAt:
		w.c.Count("record given back and delivered again")
		return ""
	case next.count == d.count && !resumed && (d.count != g.limit || !sameMember || next.session == d.session && !viaOtherLeader || release != nil):
		return "has two holders with one delivery count"
	case release != nil && next.sentAt < release.sentAt+pause:
		return fmt.Sprintf("had its back-off from %v cut short", release.sentAt)
	case release != nil:
		w.c.Count("released record delivered again")
		return ""
	case sameMember && (next.session != d.session || next.reclaimed):
		w.c.Count("lock passed to a later session")
		return ""
	case next.count > d.count+1: // the same may have happened, and the response was never written
		return ""
	case viaOtherLeader:
		return ""
	}
	// A deposed leader may respond at any time, so otherwise only the request bounds the lock.
	from := d.askedAt
	if d.prompt && d.session.server() == next.session.server() && d.leaderEpoch == next.leaderEpoch {
		from = max(from, d.sentAt-respondTime)
	}
	end := w.lockEnd(g, d, next, from)
	if release := d.tried(ackRelease); release != nil {
		end = min(end, release.sentAt+pause)
	}
	if next.sentAt < end {
		return fmt.Sprintf("has two holders, since its lock lasted until %v", end)
	}
	return ""
}

// lockEnd returns the earliest time at which a lock can have ended without an acknowledgement. next may be nil.
func (w *shares) lockEnd(g *shareGroup, d, next *delivery, from time.Duration) time.Duration {
	for _, a := range d.attempts {
		if a.kind == ackRenew && a.confirmedAt != never {
			from = max(from, a.sentAt)
		}
	}
	end := min(from+w.shortest(g.lock), d.closedAt(next))
	if !g.byKey {
		end = min(end, d.session.endedAt())
	}
	return end
}

// shortest returns how long d lasts on the fastest clock.
func (w *shares) shortest(d time.Duration) time.Duration {
	return d * 100 / time.Duration(w.fastestRate())
}

func (w *shares) fastestRate() int64 {
	rate := max(100, w.fastest) // the wall clocks have the first
	for _, n := range w.c.nodes {
		rate = max(rate, n.rate)
	}
	return rate
}

// checkEnd checks that one of last explains how a record has ended, and returns the earliest time of that.
func (w *shares) checkEnd(g *shareGroup, j job, last []*delivery, letters []letter) time.Duration {
	c, at := w.c, never
	if w.mayRepeat && len(letters) > 0 {
		return 0
	}
	var l *letter
	if len(letters) > 0 {
		if l = &letters[0]; len(letters) > 1 || l.job != j {
			c.Violate("%s: %v has the dead letters %+v", g.name, j, letters)
		}
		c.Count("dead letter: " + l.cause())
	}
	for _, d := range last {
		at = min(at, w.endedAt(g, d, l))
	}
	switch unseen := !slices.ContainsFunc(last, func(d *delivery) bool { return !d.doubtful }); {
	case l != nil && l.cause() == causeExpired && l.attempts == g.limit && unseen:
		return 0
	case at == never && l == nil:
		c.Violate("%s has lost %v: it is neither accepted nor a dead letter, after %v", g.name, j, last)
	case at == never:
		c.Violate("%s: nothing explains the dead letter of %v with %d attempts and the reason %q, after %v",
			g.name, j, l.attempts, l.reason, last)
	}
	return at
}

// The causes of dead letters, as their reasons name them.
const (
	causeRejected = "rejected"
	causeReleased = "released"
	causeExpired  = "not acknowledged"
)

func (l *letter) cause() string {
	for _, cause := range []string{causeRejected, causeReleased, causeExpired} {
		if strings.Contains(l.reason, cause) {
			return cause
		}
	}
	return l.reason
}

// endedAt returns the earliest time at which a record whose last known delivery is d can have
// become l, or been accepted if l is nil. It returns never if that cannot have happened.
func (w *shares) endedAt(g *shareGroup, d *delivery, l *letter) time.Duration {
	var a *attempt
	switch {
	case l == nil:
		a = d.tried(ackAccept)
	case l.cause() == causeRejected && l.attempts == d.count:
		a = d.tried(ackReject)
	case l.attempts != g.limit:
	case l.cause() == causeReleased && d.count == g.limit:
		a = d.tried(ackRelease)
	case l.cause() != causeExpired || d.confirmed(ackAccept) != nil || d.confirmed(ackReject) != nil:
	case d.count < g.limit: // the later responses were never written
		return d.askedAt
	case d.confirmed(ackRelease) == nil:
		return min(w.lockEnd(g, d, nil, d.askedAt), d.givenBackAt())
	}
	if a == nil {
		return never
	}
	return a.sentAt
}
