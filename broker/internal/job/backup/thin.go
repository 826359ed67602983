package backup

import (
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// An origin is what a retry or a dead letter says of its original.
type origin struct {
	topic     string
	partition int32
	offset    wire.Offset
	time      int64
}

// A thinner takes erased records out of the batches of one partition.
type thinner struct {
	records wire.ErasedRecords
	origins copyOrigins            // whose copies go too
	keys    map[string]wire.Offset // in a compacted topic, a key's records below this offset go too
}

// prepareThinning finds what the restore leaves out of the partition.
func (d *download) prepareThinning() error {
	x, parts := d.plan.erasures, slices.Clone(d.plan.erasures.parts[d.part.ID])
	t := d.s.Node.Image().TopicByID(d.id.Topic)
	if t == nil {
		return errStale
	}
	if t.Config.Held() { // the hold wins until it ends, as in the backup's cluster
		parts = slices.DeleteFunc(parts, func(p erased.Part) bool { return !p.Finished })
	}
	d.thinner.records = erased.RecordsOf(parts).Within(d.part.Start, d.part.End)
	if holdsCopies(d.part.Topic) && !x.strictLetters[d.part.Topic.Name] {
		d.thinner.origins = x.origins
		if t.Config.Held() {
			d.thinner.origins = x.sweptOrigins
		}
	}
	compacted := d.part.Topic.Compacted || slices.ContainsFunc(parts, func(p erased.Part) bool { return p.CompactTo > 0 })
	if !compacted || len(d.thinner.records) == 0 {
		return nil
	}
	_, v, err := d.leader()
	if err != nil || v.End >= d.part.End {
		return err
	}
	return d.findErasedKeys(v)
}

// findErasedKeys reads ahead, since an erased value may hide older ones that its removal would bring back.
// A value whose transaction has not committed hides nothing.
func (d *download) findErasedKeys(v *repl.View) error {
	x := &d.thinner
	x.keys = map[string]wire.Offset{}
	type value struct {
		key    string
		offset wire.Offset
	}
	undecided := map[wire.ProducerID][]value{}
	for i, c := range d.part.Chunks {
		if len(undecided) == 0 && len(x.records.Within(c.Base, c.End)) == 0 {
			continue
		}
		data, err := d.readChunk(i, v)
		if err != nil {
			return err
		}
		for b := range wire.Batches(data) {
			producer, _, _ := b.Producer()
			if _, isFork := b.Fork(); isFork {
				clear(undecided)
			}
			if m, isMarker := b.Marker(); isMarker {
				for _, u := range undecided[producer] {
					if m.Commit {
						x.keys[u.key] = max(x.keys[u.key], u.offset)
					}
				}
				delete(undecided, producer)
			}
			if len(x.records.Within(b.BaseOffset(), b.NextOffset())) == 0 {
				continue
			}
			err := eachRecord(b, func(r *wire.Record) {
				switch {
				case r.Key == nil || !x.records.Has(b.Position(r)):
				case b.Transactional():
					undecided[producer] = append(undecided[producer], value{string(r.Key), r.Offset})
				default:
					x.keys[string(r.Key)] = r.Offset
				}
			})
			if err != nil {
				return err
			}
		}
		d.s.downloaded.Add(c.Size)
		if err := d.moved(int(c.Size)); err != nil {
			return err
		}
	}
	return nil
}

func eachRecord(b wire.Batch, visit func(*wire.Record)) error {
	if b.Control() || b.Count() == 0 {
		return nil
	}
	decoder := wire.Decoder{MaxRecords: math.MaxInt32}
	defer decoder.Release()
	return b.Records(&decoder, func(r *wire.Record) error {
		visit(r)
		return nil
	})
}

func (x *thinner) goes(b wire.Batch, r *wire.Record) bool {
	if x.records.Has(b.Position(r)) || r.Key != nil && r.Offset < x.keys[string(r.Key)] {
		return true
	}
	if len(x.origins) == 0 {
		return false
	}
	e, isCopy := handlertopic.Open(*r)
	notBefore, isErased := x.origins[origin{e.Topic, e.Partition, e.Offset, e.Time}]
	_, arrived := handlertopic.First(r, b.AppendTime())
	return isCopy && isErased && erased.MayBeCopy(arrived, notBefore)
}

// copyOrigins has the append times of erased records.
type copyOrigins map[origin]int64

func (all copyOrigins) add(o origin, appendTime int64) {
	if known, found := all[o]; !found || appendTime < known {
		all[o] = appendTime
	}
}

// thin returns the verified batches of data without the erased records.
func (x *thinner) thin(data []byte) (thinned []byte, _ error) {
	byContent := len(x.origins)+len(x.keys) > 0
	if !byContent && len(x.records) == 0 {
		return data, nil
	}
	at, copied := 0, 0 // thinned stands for data[:copied]
	for b := range wire.Batches(data) {
		records := x.records
		if byContent {
			records = nil
			err := eachRecord(b, func(r *wire.Record) {
				if x.goes(b, r) {
					records = append(records, b.Position(r))
				}
			})
			if err != nil {
				return nil, err
			}
		}
		rest, removed, err := b.AppendErased(nil, records)
		if err != nil {
			return nil, err
		}
		if removed > 0 {
			thinned = append(append(thinned, data[copied:at]...), rest...)
			copied = at + len(b)
		}
		at += len(b)
	}
	if copied == 0 {
		return data, nil
	}
	return append(thinned, data[copied:]...), nil
}
