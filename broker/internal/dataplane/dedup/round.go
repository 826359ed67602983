package dedup

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// roundBytes bounds the uncompressed records of a round, apart from its last batch.
const roundBytes = 1 << 20

// errNextRound says that a write may repeat a record of its own round, which the partition could yet refuse.
var errNextRound = errors.New("the write must wait for the next round")

// errNeedsWorker says that a quick turn cannot check a write.
var errNeedsWorker = errors.New("the write must wait for a worker")

// errUnverified is indefinite, since a true retry looks the same once its records are aborted, erased or outside the window.
var errUnverified = wire.Errorf(wire.CodeTimeout, "the batch has the sequences of a stored one, which lacks some of its records")

// A round is the writes that a gate hands to its partition together.
type round struct {
	quick    bool // it is planned in a quick turn
	epoch    wire.Epoch
	writes   []repl.Write
	checks   []*check     // parallel to writes
	unplaced atomic.Int32 // writes that are neither in the log nor refused
}

// A check is what a round has found out about one write.
type check struct {
	read      bool          // prints has the records that are to be stored
	prints    []fingerprint // of those with an id
	repeats   []repeat      // ascending
	conflicts int64         // records with a known id and other content

	// The partition's event loop sets these.
	ended bool
	at    storage.Appended // First is -1 unless it has appended the batch
}

// A repeat is a record that is left out.
type repeat struct {
	delta    int32
	original wire.Offset // -1: it is in the same batch
}

// scratch is the memory that a gate needs during one turn.
type scratch struct {
	decoder    wire.Decoder
	batches    []byte
	records    []record
	prints     []fingerprint // parallel to records
	matches    []match       // likewise
	offsets    []wire.Offset
	candidates []candidate

	// The round's records that are to be stored. The first with an id is in byID, and the others in byContent.
	byID, byContent map[uint64]place
}

// scratches lets idle gates hold no such memory.
var scratches = sync.Pool{New: func() any {
	return &scratch{decoder: wire.Decoder{MaxRecords: wire.MaxRecordsBytes}, byID: map[uint64]place{}, byContent: map[uint64]place{}}
}}

func (s *scratch) release() {
	s.decoder.Release()
	clear(s.records[:cap(s.records)]) // they point into requests
	clear(s.byID)
	clear(s.byContent)
	scratches.Put(s)
}

// A place is where a round has a record.
type place struct {
	write, record int32
	content       uint64
}

// A candidate is a stored record that the batch's record with an index may repeat.
type candidate struct {
	offset wire.Offset
	record int
}

// A match is the best original of a record.
type match struct {
	standing
	original wire.Offset
	knownID  bool
}

// examines reports whether a write may lose records. A coordinator's own must reach the log as they are.
func examines(w *repl.Write) bool {
	producer, _, _ := w.Batch.Producer()
	return !w.Batch.Control() && producer != wire.ReleaseProducer && !w.Rules.Unsequenced
}

// examine finds the repeats of the round's nth write, and gives the write its thinned batch.
func (s *scratch) examine(w *repl.Write, n int32, o *originals) (c *check, err error) {
	if s.records, err = appendRecords(s.records[:0], w.Batch, &s.decoder, o.index.header); err != nil {
		return nil, wire.Errorf(wire.CodeInvalidBatch, "%v", err)
	}
	s.prints = s.prints[:0]
	for i := range s.records {
		f := s.records[i].fingerprint()
		if _, found := s.inRound(f); found {
			return nil, errNextRound
		}
		s.prints = append(s.prints, f)
	}
	if err := s.matchStored(w.Batch, o); err != nil {
		return nil, err
	}
	c = &check{read: true, prints: make([]fingerprint, 0, len(s.records))}
	var keep []bool
	for i, f := range s.prints {
		m := &s.matches[i]
		if at, found := s.inRound(f); m.standing == void && found && at.write == n && s.records[i].repeats(&s.records[at.record]) {
			*m = match{standing: permanent, original: -1}
		}
		if m.standing == void {
			if c.prints = append(c.prints, f); s.addToRound(f, place{n, int32(i), f.content}) || m.knownID {
				c.conflicts++
			}
			continue
		}
		if keep == nil {
			keep = slices.Repeat([]bool{true}, w.Batch.Count())
		}
		keep[s.records[i].index], c.repeats = false, append(c.repeats, repeat{f.delta, m.original})
		if m.standing == inOwnTxn {
			w.Rules.Txn = 0 // if that transaction has ended meanwhile, the write must not open the next
		}
	}
	if len(c.prints) > 0 {
		w.Rules.Unverified = errUnverified
	}
	if keep != nil {
		w.Rules.Thinned, err = w.Batch.AppendThinned(nil, &s.decoder, keep)
	}
	return c, err
}

// inRound returns where the round has a record that f may repeat.
func (s *scratch) inRound(f fingerprint) (at place, found bool) {
	if at, found = s.byID[f.id]; found && at.content != f.content {
		at, found = s.byContent[f.content]
	}
	return at, found
}

// addToRound reports whether the round had the id.
func (s *scratch) addToRound(f fingerprint, at place) (known bool) {
	if _, known = s.byID[f.id]; known {
		s.byContent[f.content] = at
	} else {
		s.byID[f.id] = at
	}
	return known
}

// matchStored compares the records with their candidates in the order of the log, so that it reads each batch once.
func (s *scratch) matchStored(b wire.Batch, o *originals) error {
	s.matches, s.candidates = append(s.matches[:0], make([]match, len(s.records))...), s.candidates[:0]
	for i, f := range s.prints {
		s.offsets = o.index.appendCandidates(s.offsets[:0], f)
		for _, offset := range s.offsets {
			s.candidates = append(s.candidates, candidate{offset, i})
		}
	}
	slices.SortFunc(s.candidates, func(a, b candidate) int { return cmp.Compare(a.offset, b.offset) })
	for _, c := range s.candidates {
		stored, err := o.find(c.offset)
		if err != nil {
			return err
		}
		r, m := &s.records[c.record], &s.matches[c.record]
		if stored == nil || !bytes.Equal(stored.id, r.id) {
			continue
		}
		switch standing := o.standingFor(b); {
		case !r.repeats(stored):
			m.knownID = m.knownID || standing != void
		case standing > m.standing:
			m.standing, m.original = standing, c.offset
		}
	}
	if slices.ContainsFunc(s.matches, func(m match) bool { return m.standing == undecided }) {
		return errOpenTxn
	}
	return nil
}

// repeated returns the deltas of the records that are not stored in the batch at a place.
// For the retry of a stored batch, those are not all that the check has found.
func (c *check) repeated(at storage.Appended) (deltas []int32) {
	for _, r := range c.repeats {
		if at.First >= 0 && r.original != at.First+wire.Offset(r.delta) {
			deltas = append(deltas, r.delta)
		}
	}
	return deltas
}
