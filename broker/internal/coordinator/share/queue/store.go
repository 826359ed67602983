package queue

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// lockSlack exceeds the time from storing a lock to sending its record, and any skew of cluster time.
	lockSlack = time.Minute
	// maxTimeSkew is how far the cluster times of two brokers can differ.
	maxTimeSkew = 2 * time.Second
	// maxReasonBytes bounds the reasons in a state. After a failover, the letters beyond the bound get a general reason.
	maxReasonBytes = 64 << 10
)

// Restore continues from a stored state. Its locks run anew, since a member may have just got them.
func Restore(s state.State, rules Rules, now mem.Now) *Queue {
	q := newQueue(s.Next)
	age := time.Duration(min(max(now.Age(s.SavedAt), 0), math.MaxInt32)) * time.Millisecond
	lock := max(rules.Lock, time.Duration(s.LockMillis)*time.Millisecond)
	for i, run := range s.Runs {
		r := record{key: run.Key, until: now.Mono, deliveries: run.Deliveries, kind: run.Kind, holder: run.Holder, restored: true, mayBeSeen: true}
		switch {
		case i == 0 && mem.Mutant("share record skipped at load"):
			continue
		case r.kind == state.Locked && mem.Mutant("share lock dropped at load"),
			r.kind == state.BackingOff && mem.Mutant("share back-off dropped at load"):
			r.kind = state.Available
		case r.kind == state.Locked && age > lock+lockSlack:
			q.window.wait(&r, now.Mono)
		case r.kind == state.Locked:
			q.window.wait(&r, now.Mono+lock)
		case r.kind == state.BackingOff:
			q.window.wait(&r, now.Mono+time.Duration(run.WaitMillis)*time.Millisecond-max(age-maxTimeSkew, 0))
		case r.kind.Dead():
			q.window.dead += int(run.Length)
		}
		for n := range wire.Offset(run.Length) {
			r.offset = run.First + n
			q.window.noteReason(q.window.add(r), run.Reason)
		}
	}
	q.SetRules(rules)
	q.parked.clockZero = now.Mono - time.Duration(s.Clock)*time.Millisecond - max(age-maxTimeSkew, 0)
	if rules.Strict {
		q.Growth = Growth{fences: s.Fences, cleared: s.Cleared}
	}
	for _, p := range s.Parked {
		q.restoreParked(p)
	}
	if rules.ByKey && s.OrderedFrom >= 0 {
		q.order.from = s.OrderedFrom
	}
	if mem.Mutant("share key order ignored at load") {
		q.order.keyedTo = allKeyed
	}
	return q
}

func (q *Queue) restoreParked(stored state.ParkedKey) {
	waits := stored.Waiting && q.rules.Strict && !mem.Mutant("waiting key dropped at load")
	if stored.Key == 0 || q.parked.byKey[stored.Key] != nil || stored.Empty() && !waits {
		return
	}
	p := q.parked.entry(stored.Key)
	p.ParkedKey = stored
	p.Waiting, p.Noticed = false, waits && p.Noticed
	if !stored.Empty() {
		p.Records, p.End = max(p.Records, 1), cmp.Or(p.End, q.next)
	}
	if waits {
		q.Waits.begin(p, stored.Origin)
	}
	if p.Deliveries > 0 {
		q.parked.sleep(p)
	}
	q.parked.consider(p)
}

// Snapshot returns the whole state.
func (q *Queue) Snapshot(now mem.Now) state.State {
	s := q.head(now)
	s.Runs, s.Parked, s.Fences = slices.Clone(s.Runs), q.parked.list(), slices.Clone(s.Fences)
	return s
}

// Encode returns the state to store, in the parts of state.Split.
func (q *Queue) Encode(now mem.Now) (start wire.Offset, head, table string) {
	if q.Parked() > smallTable {
		return q.parked.encode(q.head(now))
	}
	q.parked.forgetEncoding()
	s := q.head(now)
	s.Parked = q.parked.list()
	start, metadata := s.Encode()
	head, table = state.Split(metadata)
	return start, head, table
}

// head returns the state without its parked keys. Its runs are valid until the next call.
func (q *Queue) head(now mem.Now) state.State {
	s := state.State{
		Next: q.next, OrderedFrom: q.order.from, SavedAt: now.Wall,
		Clock: (now.Mono - q.parked.clockZero).Milliseconds(), Fences: q.Growth.fences, Cleared: q.Growth.cleared,
	}
	s.Runs = q.runs[:0]
	fence, reasonBytes, lock := q.Growth.last().From, 0, time.Duration(0)
	for i := range q.window.records {
		r := &q.window.records[i]
		if r.kind == state.Locked {
			lock = max(lock, q.rules.Lock)
			if r.until != Never {
				lock = max(lock, r.until-now.Mono)
			}
		}
		var key uint64
		var reason string
		if r.kind.Dead() || r.offset < fence || q.rules.Strict && q.failing(r) {
			key = r.key
		}
		if r.kind.Dead() && reasonBytes < maxReasonBytes {
			reason = q.window.reasons[r.offset]
		}
		if n := len(s.Runs); n > 0 && r.continues(&q.window.records[i-1]) && s.Runs[n-1].Key == key && s.Runs[n-1].Reason == reason {
			s.Runs[len(s.Runs)-1].Length++
			continue
		}
		run := state.Run{First: r.offset, Length: 1, Deliveries: r.deliveries, Kind: r.kind, Key: key, Reason: reason}
		reasonBytes += len(reason)
		switch r.kind {
		case state.Locked:
			run.Holder = r.holder
		case state.BackingOff:
			run.WaitMillis = max(r.until-now.Mono, 0).Milliseconds() + 1
		}
		s.Runs = append(s.Runs, run)
	}
	s.LockMillis, q.runs = lock.Milliseconds(), s.Runs
	return s
}

// failing reports whether r is likely to become a letter, or to be deleted, before the next leader has read its key.
func (q *Queue) failing(r *record) bool {
	return q.rules.exhausted(r) || r.deliveries > 1 || r.deliveries == 1 && r.kind != state.Locked
}

func (r *record) continues(before *record) bool {
	return r.offset == before.offset+1 && r.kind == before.kind && r.deliveries == before.deliveries &&
		(r.kind != state.Locked || r.holder == before.holder) && (r.kind != state.BackingOff || r.until == before.until)
}
