package backup

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// A scan reads a partition's chunks in order. It finds the holes, and the outcome of each
// transaction whose marker may lie in one.
//
// Such a transaction must not stay open in the restored log, where the producer's next marker
// would decide it, and a hole may have too few offsets for new markers. So its batches before the
// hole become plain ones if it surely committed, and otherwise empty ones.
type scan struct {
	part      *repo.Partition
	sums      []uint32 // holeSum of each chunk read
	damage    error    // the first
	holes     []backupapi.Hole
	producers map[wire.ProducerID]*scannedProducer
}

type scannedProducer struct {
	number    int64     // of its last marker
	open      *txnRun   // since its last marker and the last hole
	undecided []*txnRun // that a hole has ended since its last marker
	committed []*txnRun
	dropped   []*txnRun
}

// A txnRun is the batches of one transaction within the offsets [from, to).
type txnRun struct {
	from, to   wire.Offset
	epoch      int16
	notAborted bool // according to the cluster's index
	mayAbort   bool // a later hole may have held an abort marker
}

func newScan(p *repo.Partition) *scan {
	return &scan{part: p, producers: map[wire.ProducerID]*scannedProducer{}}
}

func (s *scan) done() bool { return len(s.sums) == len(s.part.Chunks) }

// digest is equal for scans that lead to the same log.
func (s *scan) digest() uint32 { return repo.Checksum(fmt.Append(nil, s.sums)) }

func holeSum(pieces []repo.Piece) uint32 {
	var b []byte
	for _, piece := range pieces {
		if h := piece.Hole; h != nil {
			b = fmt.Appendln(b, h.From, h.To, h.NoMarkers, h.Indexed)
		}
	}
	return repo.Checksum(b)
}

// readNext reads a chunk, into buf if it fits, and returns the buffer.
func (s *scan) readNext(r repo.Repo, buf []byte) ([]byte, error) {
	c := s.part.Chunks[len(s.sums)]
	found, err := r.Salvage(s.part, c, buf)
	if err != nil {
		return nil, err
	}
	cause := text(found.Damage)
	if c.Kind == repo.Lost {
		cause = damagedInCluster
	}
	for _, piece := range found.Pieces {
		if piece.Hole != nil {
			s.addHole(piece.Hole, cause)
		} else {
			s.addBatch(piece.Batch)
		}
	}
	s.sums, s.damage = append(s.sums, holeSum(found.Pieces)), cmp.Or(s.damage, found.Damage)
	if s.done() {
		s.endProducers()
	}
	return found.Buffer, nil
}

func (s *scan) addHole(h *repo.Hole, cause string) {
	s.holes = append(s.holes, holeIn(s.part, h.From, h.To, cause))
	if h.NoMarkers {
		return
	}
	for id, p := range s.producers {
		if p.open != nil && slices.Contains(h.Aborted, id) {
			p.dropped = append(p.dropped, p.open)
		} else if p.open != nil {
			p.open.notAborted = h.Indexed && !slices.Contains(h.Open, id)
			p.undecided = append(p.undecided, p.open)
		}
		p.open = nil
		for _, run := range p.undecided {
			run.mayAbort = run.mayAbort || !h.NoAborts
		}
	}
}

func (s *scan) addBatch(b wire.Batch) {
	if _, ok := b.Fork(); ok { // the same ids mean other producers from here on
		s.endProducers()
	}
	if !b.Transactional() || b.Count() == 0 {
		return
	}
	id, epoch, _ := b.Producer()
	if s.producers[id] == nil {
		s.producers[id] = new(scannedProducer)
	}
	p := s.producers[id]
	m, isMarker := b.Marker()
	if !isMarker {
		if p.open != nil && p.open.epoch != epoch { // the log had lost its marker, and took it for aborted
			p.dropped, p.open = append(p.dropped, p.open), nil
		}
		if p.open == nil {
			p.open = &txnRun{from: b.BaseOffset(), epoch: epoch}
		}
		p.open.to = b.NextOffset()
		return
	}
	noneLost := m.Number == p.number+1
	for _, run := range p.undecided {
		switch {
		case run.notAborted, m.Commit && (noneLost || !run.mayAbort):
			p.committed = append(p.committed, run)
		case noneLost:
			p.dropped = append(p.dropped, run)
		default:
			s.giveUp(id, run)
		}
	}
	p.number, p.open, p.undecided = max(p.number, m.Number), nil, nil
}

// endProducers decides the runs that no marker follows. One that began below the stable
// offset had ended by the cut, so its marker lay in a hole.
func (s *scan) endProducers() {
	for _, id := range slices.Sorted(maps.Keys(s.producers)) {
		p := s.producers[id]
		for _, run := range p.undecided {
			if max(run.from, s.part.Start) < s.part.Stable && (run.notAborted || !run.mayAbort) {
				p.committed = append(p.committed, run)
			} else {
				s.giveUp(id, run)
			}
		}
		p.number, p.open, p.undecided = 0, nil, nil
	}
}

func (s *scan) giveUp(id wire.ProducerID, run *txnRun) {
	s.producers[id].dropped = append(s.producers[id].dropped, run)
	cause := fmt.Sprintf("only the records of producer %d, whose transaction has no known outcome", id)
	s.holes = append(s.holes, holeIn(s.part, run.from, run.to, cause))
}

// mend returns the batches to restore for a chunk, once the scan is done. time is the append
// time of the batch before it.
func (s *scan) mend(pieces []repo.Piece, time int64) (data []byte, err error) {
	for _, piece := range pieces {
		if h := piece.Hole; h != nil {
			for at := h.From; at < h.To; at += math.MaxInt32 {
				data = append(data, wire.EmptyBatch(s.part.ID, at, min(h.To, at+math.MaxInt32), 0, time)...)
			}
			continue
		}
		time = piece.Batch.AppendTime()
		if data, err = s.appendDecided(data, piece.Batch); err != nil {
			return nil, err
		}
	}
	return data, nil
}

func (s *scan) appendDecided(dst []byte, b wire.Batch) ([]byte, error) {
	id, _, _ := b.Producer()
	holds := func(run *txnRun) bool { return run.from <= b.BaseOffset() && b.BaseOffset() < run.to }
	switch p := s.producers[id]; {
	case p == nil || !b.Transactional():
	case slices.ContainsFunc(p.dropped, holds):
		return b.AppendEmpty(dst, false), nil
	case slices.ContainsFunc(p.committed, holds):
		return b.AppendCompacted(dst, new(wire.Decoder), slices.Repeat([]bool{true}, b.Count()))
	}
	return append(dst, b...), nil
}
