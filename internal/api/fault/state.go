package fault

import (
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const (
	// maxFaults and maxSteps keep a State within one metadata item.
	maxFaults = 32
	maxSteps  = 64
	maxName   = 255

	maxAhead = 36500 * 24 * time.Hour
)

// A Kind is a kind of Fault, named as its command.
type Kind string

// The kinds.
const (
	LoseOffsetCommit Kind = "lose-offset-commit"
	LoseTxnCommit    Kind = "lose-txn-commit"
	Rebalance        Kind = "rebalance"
	ExpireSessions   Kind = "expire-sessions"
	Throttle         Kind = "throttle"
)

// A Fault is one that takes a client's action to fire.
type Fault struct {
	ID         int
	Kind       Kind
	Name       string // of a group or transactional id; for a commit, "" matches any
	Rate       int64  // of a throttle, in bytes per second
	Generation int32  // that the group must get past
	Token      string // of the request that added it
	FiredBy    string // identifies the occasion; "": it has not fired
	Cleared    bool
}

// Fired reports whether a client has met f.
func (f Fault) Fired() bool { return f.FiredBy != "" }

// Pending reports whether f may still fire.
func (f Fault) Pending() bool { return !f.Fired() && !f.Cleared }

// Active reports whether f can still affect clients.
func (f Fault) Active() bool { return f.Kind == Throttle && !f.Cleared || !f.OnGroup() && f.Pending() }

// OnGroup reports whether f acts on a group's members, at once.
func (f Fault) OnGroup() bool { return f.Kind == Rebalance || f.Kind == ExpireSessions }

func (f Fault) String() string {
	switch {
	case f.Kind == Throttle:
		return fmt.Sprintf("%s %s/s", f.Kind, units.FormatSize(f.Rate))
	case f.Name != "":
		return fmt.Sprintf("%s %q", f.Kind, f.Name)
	}
	return string(f.Kind)
}

// Check validates the fields that a user gives.
func (f Fault) Check() error {
	switch {
	case !slices.Contains([]Kind{LoseOffsetCommit, LoseTxnCommit, Rebalance, ExpireSessions, Throttle}, f.Kind):
		return invalid("unknown fault %.40q", f.Kind)
	case len(f.Name) > maxName || !utf8.ValidString(f.Name):
		return invalid("a name must be at most %d bytes of UTF-8", maxName)
	case f.Kind == Throttle && f.Rate <= 0:
		return invalid("the rate must be positive")
	case f.OnGroup():
		return wire.CheckGroupName(f.Name)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalidRequest, format, args...)
}

// A State holds a cluster's recent faults and steps of the delay clock, oldest first.
type State struct {
	Faults []Fault
	Steps  []Step
}

// A Step puts the delay clock Ahead of the real time after At. Both are in milliseconds.
type Step struct {
	At, Ahead int64
	Token     string
}

// Find returns the first fault that matches, or nil.
func (s *State) Find(match func(Fault) bool) *Fault {
	if i := slices.IndexFunc(s.Faults, match); i >= 0 {
		return &s.Faults[i]
	}
	return nil
}

// AddedBy returns the fault that a request added, or nil.
func (s *State) AddedBy(token string) *Fault {
	return s.Find(func(f Fault) bool { return f.Token == token })
}

// Add numbers and appends f, unless that was done before. A throttle replaces the previous one.
func (s *State) Add(f Fault) error {
	if s.AddedBy(f.Token) != nil {
		return nil
	}
	if f.ID = 1; len(s.Faults) > 0 {
		f.ID += s.Faults[len(s.Faults)-1].ID
	}
	if old := s.Throttle(); old != nil && f.Kind == Throttle {
		old.Cleared = true
	}
	if len(s.Faults) >= maxFaults {
		i := slices.IndexFunc(s.Faults, func(f Fault) bool { return !f.Active() })
		if i < 0 {
			return invalid("%d faults are waiting to fire; clear them first", maxFaults)
		}
		s.Faults = slices.Delete(s.Faults, i, i+1)
	}
	s.Faults = append(s.Faults, f)
	return nil
}

// Armed returns the fault that a commit would fire, or nil.
func (s *State) Armed(kind Kind, name string) *Fault {
	return s.Find(func(f Fault) bool { return f.Pending() && f.Kind == kind && (f.Name == "" || f.Name == name) })
}

// Claim fires at most one fault for a commit, however often it is called with that
// occasion, and reports whether there is one.
func (s *State) Claim(kind Kind, name, occasion string) bool {
	if s.Find(func(f Fault) bool { return f.FiredBy == occasion }) != nil {
		return true
	}
	f := s.Armed(kind, name)
	if f != nil {
		f.FiredBy = occasion
	}
	return f != nil
}

// Throttle returns the throttle in force, or nil.
func (s *State) Throttle() *Fault {
	return s.Find(func(f Fault) bool { return f.Kind == Throttle && !f.Cleared })
}

// Clear ends the active faults.
func (s *State) Clear() {
	for i, f := range s.Faults {
		s.Faults[i].Cleared = f.Cleared || f.Active()
	}
}

// Ahead returns the delay clock's lead after the last step.
func (s *State) Ahead() time.Duration { return time.Duration(s.lastStep().Ahead) * time.Millisecond }

func (s *State) lastStep() Step {
	if len(s.Steps) == 0 {
		return Step{}
	}
	return s.Steps[len(s.Steps)-1]
}

// clockSlack covers the rounding of the brokers' clocks, in milliseconds. A step lies that far
// after its request and before its response, so no append is stamped on the wrong side of it.
const clockSlack = 3

// MoveClock adds a step of the given milliseconds, unless that was done before.
func (s *State) MoveClock(by, now int64, token string) error {
	if slices.ContainsFunc(s.Steps, func(step Step) bool { return step.Token == token }) {
		return nil
	}
	ahead := s.lastStep().Ahead + by
	if ahead < 0 || ahead > maxAhead.Milliseconds() {
		return invalid("the delay clock can be at most %d days ahead", maxAhead/(24*time.Hour))
	}
	if s.Steps = append(s.Steps, Step{now + clockSlack, ahead, token}); len(s.Steps) > maxSteps {
		s.Steps = s.Steps[1:]
		s.Steps[0].At = 0 // it stands for the forgotten ones, so that their records are late rather than early
	}
	return nil
}

// DelayTime returns what the delay clock showed at a real time. Past times matter because
// a delay topic's records count from their append, and may be read after a step.
func (s *State) DelayTime(wall int64) int64 {
	for _, step := range slices.Backward(s.Steps) {
		if wall > step.At {
			return wall + step.Ahead
		}
	}
	return wall
}
