package dedup

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

var errOpenTxn error = &wire.Error{
	Code: wire.CodeBusy, RetryAfter: 100 * time.Millisecond,
	Message: "a record repeats one of another transaction, which is still open",
}

// A standing says how a stored record counts as an original. A greater one prevails.
type standing uint8

const (
	void      standing = iota // it is aborted, or outside the window
	undecided                 // it is in an open transaction of another producer
	inOwnTxn                  // it stays if the write's transaction does
	permanent                 // it stays as long as the write does
)

// originals reads the stored records that candidates point to. It keeps the last batch, and serves one round.
type originals struct {
	index *index
	view  *repl.View
	now   mem.Now
	quick bool // it may not read

	batch   wire.Batch // nil before the first read
	aborted []wire.AbortedTxn
	records []record
	decoder wire.Decoder
}

// find returns the record at an offset, valid until the next call, or nil if it has no id or is gone.
func (o *originals) find(offset wire.Offset) (*record, error) {
	if offset < o.view.Start || offset >= o.view.End {
		return nil, nil
	}
	if o.quick {
		return nil, errNeedsWorker
	}
	if o.batch == nil || offset < o.batch.BaseOffset() || offset >= o.batch.NextOffset() {
		if err := o.read(offset); err != nil || o.batch == nil {
			return nil, err
		}
	}
	i, found := slices.BinarySearchFunc(o.records, int32(offset-o.batch.BaseOffset()), func(r record, delta int32) int { return cmp.Compare(r.delta, delta) })
	if !found {
		return nil, nil
	}
	return &o.records[i], nil
}

func (o *originals) read(offset wire.Offset) error {
	x := o.index
	data, aborted, err := x.log.Read(nil, x.replica, o.view, offset, o.view.End, 1)
	o.batch, o.aborted, o.records = nil, aborted, o.records[:0]
	if err != nil {
		_, err = x.passDamage(err)
		return err
	}
	o.batch = wire.Batch(data)[:wire.Batch(data).Len()]
	if !o.batch.Control() && o.batch.Count() > 0 {
		if o.records, err = appendRecords(o.records, o.batch, &o.decoder, x.header); errors.Is(err, wire.ErrCorrupt) {
			o.records, err = o.records[:0], nil
		}
	}
	return err
}

// standingFor returns that of the record which find has just returned, for a batch that repeats it.
func (o *originals) standingFor(repeat wire.Batch) standing {
	b := o.batch
	switch {
	case o.now.Age(b.AppendTime()) > o.index.window.Milliseconds():
		return void
	case !b.Transactional():
		return permanent
	case !o.view.Ready(): // its transactions may not all be known
		return undecided
	case slices.ContainsFunc(o.aborted, func(a wire.AbortedTxn) bool { return a.Covers(b) }) && !mem.Mutant("aborted record taken for an original"):
		return void
	}
	producer, epoch, _ := b.Producer()
	holds := func(t storage.OpenTxn) bool { return t.Producer == producer && t.First <= b.BaseOffset() }
	if !slices.ContainsFunc(o.view.Log.OpenTxns(), holds) || mem.Mutant("open record taken for an original") {
		return permanent
	}
	if id, e, _ := repeat.Producer(); repeat.Transactional() && id == producer && e == epoch {
		return inOwnTxn
	}
	return undecided
}
