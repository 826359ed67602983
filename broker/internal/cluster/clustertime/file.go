package clustertime

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	// SaveInterval is how far the stored time may lag.
	SaveInterval = time.Minute

	fileName     = "clock"
	maxFileBytes = 4 << 10
)

// A state is the content of the file.
//
//	| crc32 u32 | time i64 | correction i64 | count u32 | (from i64 | to i64)… | steadySince i64 |
//
// The last field is optional.
type state struct {
	time, correction int64
	gaps             []mem.Gap
	steadySince      int64 // see steps
}

func (s state) encode() []byte {
	body := wire.AppendCount(wire.Append64(wire.Append64(nil, s.time), s.correction), len(s.gaps))
	for _, g := range s.gaps {
		body = wire.Append64(wire.Append64(body, g.From), g.To)
	}
	body = wire.Append64(body, s.steadySince)
	return append(wire.Append32(nil, crc32.ChecksumIEEE(body)), body...)
}

func decode(b []byte) (s state, err error) {
	r := wire.NewReader(b)
	if len(b) <= 4 || r.U32() != crc32.ChecksumIEEE(b[4:]) {
		return s, fmt.Errorf("%w: wrong checksum", wire.ErrCorrupt)
	}
	s.time, s.correction = r.I64(), r.I64()
	for range r.Count(16) {
		s.gaps = append(s.gaps, mem.Gap{From: r.I64(), To: r.I64()})
	}
	if r.Left() > 0 {
		s.steadySince = r.I64()
	}
	return s, r.Err()
}

func read(dir *storage.Dir) (state, error) {
	f, err := dir.FS().Open(path.Join(dir.Path(), fileName), vfs.Read)
	if err != nil {
		return state{}, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.NewSectionReader(f, 0, maxFileBytes))
	if err != nil {
		return state{}, err
	}
	return decode(b)
}

// Load reads the state from the first of a broker's directories. After an error the
// clock works, and all earlier time is a gap unless a peer has witnessed it.
func (c *Clock) Load(dirs []*storage.Dir) error {
	s, err := read(dirs[0])
	noFile := errors.Is(err, fs.ErrNotExist)
	switch {
	case noFile: // a new disk, or data from before feature level 4
		s.time, err = lastAppend(dirs), nil
	case err != nil:
		s = state{time: 1}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.agreement.stored, c.agreement.gaps, c.agreement.noFile = s.time, s.gaps, noFile
	run := &c.agreement.steps.lastRun
	run.from, run.stored, run.to = s.steadySince, s.time, s.time
	c.update()
	return err
}

// RanUntil says that the logs held an append of that time when the broker started. Since a sign of a step
// is stored at once, the previous run has seen none until then.
func (c *Clock) RanUntil(lastAppend int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	run := &c.agreement.steps.lastRun
	run.to = max(run.to, min(lastAppend, run.stored+minGapMillis)) // a mirror's append times are another cluster's
	c.agreement.notePassed(c.machine(), lastAppend)
}

// lastAppend returns the newest append time that the directories held when they were opened, or 0.
func lastAppend(dirs []*storage.Dir) (latest int64) {
	for _, d := range dirs {
		latest = max(latest, d.LastAppendTime())
	}
	return latest
}

// Save writes the state of a settled clock if the file is out of date. Calls must not overlap.
func (c *Clock) Save(dir *storage.Dir) error {
	s, due := c.unsaved()
	if !due {
		return nil
	}
	if err := storage.ReplaceFile(dir.FS(), path.Join(dir.Path(), fileName), s.encode()); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.saved, c.agreement.stored = s, s.time
	c.update()
	return nil
}

func (c *Clock) unsaved() (s state, due bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a, now := &c.agreement, c.update()
	s = state{cmp.Or(a.setBack, a.continued(now)), a.correction, a.gaps, a.steps.steadySince}
	a.stored = max(a.stored, s.time) // even a write that fails may take effect
	moved := max(distance(s.time, c.saved.time), distance(s.correction, c.saved.correction))
	changed := s.steadySince != c.saved.steadySince || !slices.Equal(s.gaps, c.saved.gaps)
	return s, a.setBack != 0 || moved >= SaveInterval.Milliseconds() || changed
}

// Estimate returns the cluster time for a command that works on a stopped broker's first
// directory. The machine's clock may still need its last correction, or have been set since.
func Estimate(dir *storage.Dir, machine mem.Now) mem.Now {
	s, err := read(dir)
	if err != nil {
		return machine
	}
	corrected := machine.Wall + s.correction
	machine.Wall = max(plausible(min(machine.Wall, corrected), max(machine.Wall, corrected), s.time), s.time)
	return machine
}
