package repo

import (
	"bytes"
	"errors"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A Hole is the offsets [From, To) of a partition, which a backup cannot supply.
type Hole struct {
	From, To  wire.Offset
	NoMarkers bool // it held no transaction marker
	NoAborts  bool // it held no abort marker

	// With Indexed, Aborted has the producers whose transactions were open at From and then
	// aborted, as the cluster knew after the cut. Those in Open had not ended by then, and a
	// later cut of the same backup can include their abort.
	Indexed       bool
	Aborted, Open []wire.ProducerID
}

// A Piece is a verified batch or, without one, a hole.
type Piece struct {
	Batch wire.Batch
	Hole  *Hole
}

// Salvaged is what is left of a chunk.
type Salvaged struct {
	Pieces []Piece // they cover the chunk's offsets in order
	Damage error   // what ReadChunk would return
	Buffer []byte  // that holds the batches
}

// PutHole stores a Lost chunk for the offsets of h.
//
//	| indexed bool | count | aborted producers i64 | unless there are none: count | open producers i64 |
func (r Repo) PutHole(p *Partition, c Chunk, h Hole) error {
	data := appendList(wire.AppendBool(nil, h.Indexed), h.Aborted, wire.Append64)
	if len(h.Open) > 0 {
		data = appendList(data, h.Open, wire.Append64)
	}
	c.Kind, c.Base, c.End, c.Size, c.CRC = Lost, h.From, h.To, int64(len(data)), Checksum(data)
	c.KeyID = r.Key
	return r.Store.Put(r.Context, c.Key(p.ID), bytes.NewBuffer(data))
}

// Salvage is ReadChunk for a chunk that may be missing or damaged. It fails only if the store does.
func (r Repo) Salvage(p *Partition, c Chunk, buf []byte) (Salvaged, error) {
	s := Salvaged{Buffer: slices.Grow(buf[:0], int(c.Size))[:c.Size]}
	data := s.Buffer
	err := r.get(c.Key(p.ID), 0, data)
	if _, altered := errors.AsType[alteredError](err); altered {
		s.Damage = err
	} else if errors.Is(err, wire.CodeCorrupt) {
		s.Damage = err
		if data, err = r.getPrefix(c.Key(p.ID), data); err != nil {
			return Salvaged{}, err
		}
	} else if err != nil {
		return Salvaged{}, err
	} else if err := c.check(p, data); err != nil {
		s.Damage = damaged(c.Key(p.ID), err)
	}
	switch {
	case c.Kind == Lost:
		s.Pieces = []Piece{{Hole: c.readHole(data)}}
	case s.Damage != nil:
		s.Pieces = c.sift(p, data)
	default:
		for b := range wire.Batches(data) {
			s.Pieces = append(s.Pieces, Piece{Batch: b})
		}
	}
	return s, nil
}

// getPrefix reads what is left of an object that is missing, or shorter than buf. A store
// refuses a range beyond the end without giving the size, so this bisects.
func (r Repo) getPrefix(key string, buf []byte) ([]byte, error) {
	have, tooMany := 0, len(buf)
	for try := 1; try > have; try = (have + tooMany) / 2 { // the first byte tells a missing object
		switch err := r.get(key, int64(have), buf[have:try]); {
		case err == nil:
			have = try
		case errors.Is(err, wire.CodeCorrupt):
			tooMany = try
		default:
			return nil, err
		}
	}
	return buf[:have], nil
}

func (c Chunk) readHole(data []byte) *Hole {
	r := wire.NewReader(data)
	h := &Hole{From: c.Base, To: c.End, Indexed: r.Bool()}
	readProducer := func(r *wire.Reader) wire.ProducerID { return wire.ProducerID(r.I64()) }
	h.Aborted = readList(r, 8, wire.MaxCount, readProducer)
	if r.Left() > 0 {
		h.Open = readList(r, 8, wire.MaxCount, readProducer)
	}
	if r.Finish() != nil || Checksum(data) != c.CRC {
		h.Indexed, h.Aborted, h.Open = false, nil, nil
	}
	return h
}

// sift finds the intact batches in the damaged content of a chunk.
func (c Chunk) sift(p *Partition, data []byte) (pieces []Piece) {
	at := c.Base
	loseUpTo := func(to wire.Offset, noMarkers bool) {
		if at < to {
			hole := &Hole{From: at, To: to, NoMarkers: noMarkers, NoAborts: c.Kind == NoAborts}
			pieces, at = append(pieces, Piece{Hole: hole}), to
		}
	}
	fits := func(b wire.Batch) bool {
		return b.Topic() == p.ID.Topic && b.Partition() == p.ID.Partition &&
			max(b.BaseOffset(), p.Start) >= at && at < b.NextOffset() && b.NextOffset() <= c.End
	}
	for {
		next := bytes.Index(data, []byte(wire.Magic))
		if next < 0 {
			loseUpTo(c.End, false)
			return pieces
		}
		b, err := wire.ParseHeader(data[next:])
		if err != nil || !fits(b) {
			data = data[next+1:]
			continue
		}
		data = data[next+len(b):]
		loseUpTo(b.BaseOffset(), false)
		if b.Verify() != nil {
			loseUpTo(b.NextOffset(), !b.Control())
		} else {
			pieces, at = append(pieces, Piece{Batch: b}), b.NextOffset()
		}
	}
}
