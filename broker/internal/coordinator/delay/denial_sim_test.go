package delay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

var simulatedUsers = []string{"ann", "bob", ""}

// A denialSim lets denials come and go amid failovers, lost appends, lost responses and promotions.
type denialSim struct {
	*rig
	rnd     *rand.Rand
	records []simulatedRecord // indexed by event time
	shift   int64             // of serials, by all promotions
	last    map[string]rank   // each user's latest delivery
	waits   int               // steps after which records waited for a right
}

type simulatedRecord struct {
	user      string
	rank           // the serial is as if it had never moved
	permitted bool // it has been due while its user had the right
	gone      bool // delivered or cancelled
}

func TestDenialsUnderFaults(t *testing.T) {
	testenv.Medium(t)
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			s := &denialSim{rig: newRig(t), rnd: rand.New(rand.NewPCG(seed, 0)), last: map[string]rank{}}
			for range 200 {
				s.act()
				s.check()
			}
			s.targets[0].refuse, s.targets[0].dropReplies = nil, false
			for _, s.denied = range [][]string{s.denied, nil} {
				s.Advance(time.Minute)
				s.check()
				for _, rec := range s.records {
					if !rec.gone && !slices.Contains(s.denied, rec.user) {
						t.Fatalf("%+v was not delivered", rec)
					}
				}
			}
			if got := s.c.Stats().Pending; got != 0 || len(s.c.Denied()) != 0 || s.waits == 0 {
				t.Errorf("got %d pending, %v and %d waits; want none left, and some waits", got, s.c.Denied(), s.waits)
			}
		})
	}
}

func (s *denialSim) act() {
	switch s.rnd.IntN(12) {
	case 0, 1:
		s.scheduleSome()
	case 2:
		s.denied = slices.DeleteFunc(slices.Clone(simulatedUsers), func(string) bool { return s.rnd.IntN(2) == 0 })
	case 3:
		s.cancelOne()
	case 4:
		s.Compact()
		s.Elect()
	case 5:
		s.Hold()
		s.Advance(time.Second)
		s.Elect()
	case 6:
		s.targets[0].dropReplies = s.rnd.IntN(3) == 0
		s.targets[0].refuse = []error{nil, nil, wire.CodeOffline}[s.rnd.IntN(3)]
	case 7:
		if s.rnd.IntN(4) == 0 {
			s.promote()
		}
	default:
		s.Advance(time.Duration(s.rnd.IntN(3000)) * time.Millisecond)
	}
}

func (s *denialSim) scheduleSome() {
	s.user = simulatedUsers[s.rnd.IntN(len(simulatedUsers))]
	for range s.rnd.IntN(2 * mergeWidth) {
		id := s.schedule(wire.CodeOK, 0, wire.Record{Time: int64(len(s.records))}, s.rnd.Int64N(20_000))[0]
		s.records = append(s.records, simulatedRecord{user: s.user, rank: rank{id.Due, id.Serial + s.shift}})
	}
}

func (s *denialSim) cancelOne() {
	if len(s.records) == 0 {
		return
	}
	rec := &s.records[s.rnd.IntN(len(s.records))]
	if !rec.gone && !rec.permitted {
		id := wire.DelayID{Target: wire.PartitionID{Topic: 2000}, Due: rec.due, Serial: rec.serial - s.shift}
		s.cancel(id, wire.CodeOK)
		rec.gone = true
	}
}

// promote moves the pending records to a new cluster with the same rules.
func (s *denialSim) promote() {
	s.mirroring.Role = coord.MirrorSealed
	s.targets[0].refuse, s.targets[0].dropReplies = nil, false
	s.Advance(2 * releaseTimeout)
	s.check()
	to := newRig(s.t)
	to.step = time.Duration(s.now().Wall-to.now().Wall) * time.Millisecond
	to.denied, to.mirroring.Role = s.denied, coord.MirrorTarget
	for records := s.export(wire.CodeOK, nil); len(records) > 0; records = s.export(wire.CodeOK, records) {
		to.receive(wire.CodeOK, records, nil)
		to.Elect()
		to.receive(wire.CodeOK, records, nil)
	}
	to.mirroring.Role = coord.MirrorNone
	s.rig, s.shift = to, s.shift+MoveShift
}

func (s *denialSim) check() {
	for i, rec := range s.records {
		if !rec.permitted && rec.due <= s.now().Wall && !slices.Contains(s.denied, rec.user) {
			s.records[i].permitted = true
		}
	}
	for _, got := range s.targets[0].records {
		rec := &s.records[got.Time]
		if rec.gone || !rec.permitted || rec.compare(s.last[rec.user]) < 0 {
			s.t.Fatalf("got %+v after %v; want each record once, with the right and in order", *rec, s.last[rec.user])
		}
		rec.gone, s.last[rec.user] = true, rec.rank
	}
	s.targets[0].records = nil
	s.waits += len(s.c.Denied())
}
