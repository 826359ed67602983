package health

import (
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
)

// repairPatience is how long damage may last before its repair counts as stuck.
const repairPatience = time.Minute

// Replicas is the probe of a broker's logs. The zero value is ready, and it is
// safe for concurrent use.
type Replicas struct {
	mu           sync.Mutex
	damagedSince map[*repl.Partition]time.Duration
}

// Observe notes which replicas are damaged at the monotonic time now. Call it
// about once a second.
func (s *Replicas) Observe(all []*repl.Partition, now time.Duration) {
	next := map[*repl.Partition]time.Duration{}
	for _, p := range all {
		if len(Damage(p.View())) > 0 {
			next[p] = now - s.damagedFor(p, now)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.damagedSince = next
}

func (s *Replicas) damagedFor(p *repl.Partition, now time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if since, ok := s.damagedSince[p]; ok {
		return now - since
	}
	return 0
}

// Damage returns the known damage between a log's start and its end.
func Damage(v *repl.View) (damage []storage.CorruptRange) {
	for _, d := range v.Log.Damage() {
		if d.From, d.To = max(d.From, v.Start), min(d.To, v.End); d.From < d.To {
			damage = append(damage, d)
		}
	}
	return damage
}

// Check reports the replicas that have offsets they cannot read.
func (s *Replicas) Check(r *Report, image *coord.Image, all []*repl.Partition) {
	for _, p := range all {
		v, state := p.View(), image.Partition(p.ID())
		if v.Err != nil || state == nil {
			continue
		}
		if err := v.Log.Unreadable(); err != nil {
			r.Problem("segment_unreadable", fmt.Sprintf("%s cannot open a segment: %v", nameOf(p), err), "teralog partition describe "+Quote(nameOf(p)))
		}
		if damage := Damage(v); len(damage) > 0 {
			s.reportDamage(r, p, state, damage)
		}
	}
}

func (s *Replicas) reportDamage(r *Report, p *repl.Partition, state *coord.Partition, damage []storage.CorruptRange) {
	cause := fmt.Sprintf("offsets %d to %d of %s are damaged", damage[0].From, damage[0].To-1, nameOf(p))
	if len(damage) > 1 {
		cause += fmt.Sprintf(" (the first of %d ranges)", len(damage))
	}
	describe := "teralog partition describe " + Quote(nameOf(p))
	switch leads, stuck := state.Leader == r.Node, s.damagedFor(p, r.Now.Mono) >= repairPatience; {
	case len(state.Replicas) == 1:
		r.Problem("offsets_unreadable", cause+", and there is no other replica", skipCommand(p))
	case leads && stuck:
		r.Problem("offsets_unreadable", cause+", and no other replica has supplied them", skipCommand(p))
	case leads:
		r.Problem("offsets_unreadable", cause+" on the leader, which is asking the other replicas for them", describe)
	case stuck:
		r.Problem("repair_stuck", cause+" on this follower, and no other replica has supplied them", describe)
	default:
		r.Warning("repairing", cause+" on this follower, which is asking the other replicas for them", describe)
	}
}

func nameOf(p *repl.Partition) string { return fmt.Sprintf("%s/%d", p.Topic(), p.ID().Partition) }

// skipCommand returns the command that gets past a partition's damage.
func skipCommand(p *repl.Partition) string {
	switch p.ID().Topic {
	case coord.GroupsTopic, coord.TransactionsTopic, coord.DelaysTopic, coord.MirrorsTopic:
		return "teralog partition skip-damage " + nameOf(p)
	case coord.AuditTopic:
		return "teralog partition describe " + nameOf(p)
	}
	return fmt.Sprintf("teralog consume --skip-corrupt -p %d %s", p.ID().Partition, Quote(p.Topic()))
}
