package broker

import (
	"bytes"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
)

// A strain has readers of the disks pause while the machine has more to do than its
// processors can. A rate that leaves producers enough at other times does not when a
// third party takes a processor: they would fall behind for as long as that lasts.
// Any goroutine; nil has nobody pause.
type strain struct {
	stalled func() time.Duration // Env.Stalled
	credit  *mem.Bucket          // nanoseconds of pauses

	mu      sync.Mutex
	at, was time.Duration // the last look on the monotonic clock, and what stalled said
	pausing bool          // until the next look
	paused  time.Duration // in all
}

const (
	// strainLook is the time between two looks, and so the longest pause before a piece.
	strainLook = 20 * time.Millisecond
	// strainMost is how much of that time may be stalled, inclusive. Two processors that
	// serve a reader and producers at half speed are for 20 to 40 %.
	strainMost = 0.55
	// Pauses take a strainParts'th of the time at most, and strainCredit beyond that: on a
	// machine that is always overrun a reader must still get through before retention does.
	strainParts  = 4
	strainCredit = 2 * time.Second
)

// newStrain returns the strain that an Env.Stalled tells of.
func newStrain(stalled func() time.Duration, now mem.Now) *strain {
	if stalled == nil {
		return nil
	}
	return &strain{stalled: stalled, credit: mem.NewBucket(int64(time.Second/strainParts), int64(strainCredit)), at: now.Mono, was: stalled()}
}

// pause returns how long to wait before a piece is read.
func (s *strain) pause(now mem.Now) time.Duration {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if span := now.Mono - s.at; span >= strainLook {
		stalled := s.stalled()
		s.pausing = float64(stalled-s.was)/float64(span) > strainMost && s.credit.Wait(now) == 0
		s.at, s.was = now.Mono, stalled
		if s.pausing {
			s.credit.Take(now, int64(strainLook))
			s.paused += strainLook
		}
	}
	if !s.pausing {
		return 0
	}
	return min(s.at+strainLook-now.Mono, strainLook) // now may be from before another's look
}

// seconds returns for how long readers were told to pause.
func (s *strain) seconds() float64 {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.paused.Seconds()
}

// processorStalls returns the Env.Stalled of this machine, nil if its kernel does not count
// that. The file stays open, since it is read fifty times a second.
var processorStalls = sync.OnceValue(func() func() time.Duration {
	f, err := os.Open("/proc/pressure/cpu")
	if err != nil {
		return nil
	}
	return func() time.Duration {
		var text [128]byte
		n, _ := f.ReadAt(text[:], 0) // without it no stall is seen
		return stalledOf(text[:n])
	}
})

// stalledOf returns the total of the line "some" of a pressure file (Linux,
// Documentation/accounting/psi.rst); 0 if there is none.
func stalledOf(text []byte) time.Duration {
	line, _, _ := bytes.Cut(text, []byte("\n"))
	_, total, _ := bytes.Cut(line, []byte(" total="))
	micros, err := strconv.ParseInt(string(total), 10, 64)
	if err != nil || !bytes.HasPrefix(line, []byte("some ")) {
		return 0
	}
	return time.Duration(micros) * time.Microsecond
}
