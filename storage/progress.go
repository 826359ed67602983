package storage

import (
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

// A Progress moves a log's saved recovery point over batches that are durable already,
// in their segment or in the journal. Unlike a Checkpoint it needs no fsync of the log's
// files: recovery makes the missing index entries from the batch headers.
type Progress struct {
	ID        wire.PartitionID
	Committed wire.Offset // the high watermark; one below the saved value is ignored

	log          *Log  // nil: only Committed moves
	durable      *View // of log
	epochs       int64 // what flusher.epochs must have reached
	hasProducers bool
}

// Progress returns how far the log is durable. Only the owner calls it. As with a
// Checkpoint, the result must not be saved after a truncation has begun.
// ok is false if only a Checkpoint can move the point.
func (l *Log) Progress() (g Progress, ok bool) {
	v := l.flush.durable.Load()
	if v == nil || v.active != l.active {
		return g, false
	}
	g = Progress{ID: l.home.id, log: l, durable: v, epochs: l.epochs.asked, hasProducers: !l.producers.Empty()}
	if l.epochs.dirty {
		g.epochs++
	}
	return g, true
}

// noteDurable records that all of v is durable.
func (x *flusher) noteDurable(v *View) {
	for {
		old := x.durable.Load()
		if old != nil && old.active == v.active && old.End() >= v.End() || x.durable.CompareAndSwap(old, v) {
			return
		}
	}
}

// advance moves p as far as it can, and reports whether it then covers g. Below a point,
// recovery looks for no segment, leader epoch or first producer.
func (g Progress) advance(p *statefile.Point) (covered bool) {
	v := g.durable
	switch {
	case v == nil || v.End() <= p.Offset:
		covered = true
	case v.active.base != p.SegmentBase || p.IndexCount == 0:
	case g.log.flush.epochs.Load() < g.epochs:
	case g.hasProducers && p.Snapshot < 0:
	default:
		p.Offset, p.Position = v.End(), v.tail.Size()
		p.GreatestTime, p.AppendTime = v.tail.MaxTime(), v.tail.MaxAppend()
		covered = true
	}
	p.Committed = max(p.Committed, min(g.Committed, p.Offset))
	return covered
}

// SaveProgress is SavePoints, and in the same write moves the points, new or old, by
// progress. It returns the indexes in progress of the logs that need a Checkpoint for that.
func (d *Dir) SaveProgress(points []Point, progress []Progress) (refused []int, err error) {
	if err := d.usable(); err != nil {
		return nil, err
	}
	d.saving <- struct{}{}
	defer func() { <-d.saving }()
	points, refused = d.advancePoints(points, progress)
	return refused, d.settle(d.savePoints(points))
}

// advancePoints returns at most one point for each log in progress.
func (d *Dir) advancePoints(points []Point, progress []Progress) (all []Point, refused []int) {
	all = append(make([]Point, 0, len(points)+len(progress)), points...)
	places := make(map[wire.PartitionID]int, len(points))
	for i, p := range points {
		places[p.ID] = i
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, g := range progress {
		at, found := places[g.ID]
		if saved, known := d.points[g.ID]; known && !found {
			at, found = len(all), true
			all = append(all, Point(saved))
		}
		if !found || !g.advance((*statefile.Point)(&all[at])) {
			refused = append(refused, i)
		}
	}
	return all, refused
}
