package backup

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

const (
	appendBytes   = 8 << 20
	appendTimeout = 30 * time.Second
)

// A download continues a restored log from its end.
type download struct {
	*transfer
	rest    []byte // of the chunk in buf
	scan    *scan  // of a partition whose damage is skipped
	closed  bool
	trimmed bool
}

// start repeats the driver's scan of a damaged partition. The results must agree, so that
// every leader writes the same log, with the holes that the job has reported.
func (d *download) start() (err error) {
	digest, damaged := d.reportedDamage()
	if !damaged {
		return d.next()
	}
	if d.scan == nil {
		d.scan = newScan(d.part)
	}
	if !d.scan.done() {
		if d.buf, err = d.scan.readNext(d.repo, d.buf); err == nil {
			d.s.downloaded.Add(int64(len(d.buf)))
			d.moved(len(d.buf), d.start)
		}
		return err
	}
	if d.scan.digest() != digest {
		return d.errDamageChanged()
	}
	return d.next()
}

func (d *download) errDamageChanged() error {
	return invalid("the damage in the objects of %v has changed; cancel the restore and start it again", d.part)
}

// readChunk returns the batches to restore for the i-th chunk.
func (d *download) readChunk(i int, v *repl.View) (_ []byte, err error) {
	c := d.part.Chunks[i]
	d.buf = d.s.worker.buffers.grow(d.buf[:0], int(c.Size))
	if d.scan == nil {
		d.buf, err = d.repo.ReadChunk(d.part, c, d.buf)
		return d.buf, suggestSkipping(err)
	}
	found, err := d.repo.Salvage(d.part, c, d.buf)
	if err != nil {
		return nil, err
	}
	if holeSum(found.Pieces) != d.scan.sums[i] {
		return nil, d.errDamageChanged()
	}
	return d.scan.mend(found.Pieces, max(v.Log.LastAppendTime(), 0))
}

func (d *download) next() error {
	p, v, err := d.leader()
	switch {
	case err != nil:
		return err
	case v.End < d.part.End:
		data, err := d.batches(v)
		if err != nil {
			return err
		}
		return d.append(p, data)
	case v.Committed < v.End:
		return waiting("%v is not replicated yet", d.part)
	case !d.closed:
		d.closed = true
		return d.append(p, d.closingBatches(v))
	case !d.trimmed && d.part.Start > 0:
		d.trimmed = true
		trim := (*repl.Partition).Trim
		if d.s.Data.Remote.Holds(d.id.Topic) {
			trim = d.s.Data.Remote.Trim
		}
		trim(p, d.part.Start, func(_ wire.Offset, err error) { d.written(0, err) })
	default:
		d.end(nil)
	}
	return nil
}

func (d *download) append(p *repl.Partition, data []byte) error {
	if len(data) == 0 {
		return d.next()
	}
	if err := d.s.Data.Admission.CheckDisk(p.Dir(), admission.Refuse); err != nil {
		return err
	}
	p.AppendMirrored(d.epoch, data, appendTimeout, func(err error) { d.written(len(data), err) })
	return nil
}

func (d *download) written(n int, err error) {
	switch {
	case wire.CodeOf(err) == wire.CodeNotEnoughReplicas:
		d.end(waiting("write %v: %v; start or replace the brokers that are down, or cancel and restore with -r 1", d.part, err))
	case err != nil:
		d.end(waiting("write %v: %v", d.part, err))
	default:
		d.moved(n, d.next)
	}
}

// batches returns what follows the end of the log. That is the same for every leader,
// which it must be: replicas compare their logs by the old leader epochs.
func (d *download) batches(v *repl.View) (data []byte, err error) {
	chunks := d.part.Chunks
	if len(chunks) == 0 {
		return d.filler(v.End, d.part.End, d.part.Epoch, d.plan.Time), nil
	}
	if len(d.rest) == 0 {
		i := sort.Search(len(chunks), func(i int) bool { return chunks[i].End > v.End })
		if d.rest, err = d.readChunk(i, v); err != nil {
			return nil, err
		}
		d.s.downloaded.Add(chunks[i].Size)
	}
	limit, size, epoch := appendBytes, 0, max(v.Log.EpochBefore(v.End), 0)
	if d.rate > 0 {
		limit = int(min(appendBytes, d.rate))
	}
	for b := range wire.Batches(d.rest) {
		if b.NextOffset() <= v.End {
			d.rest = d.rest[len(b):]
			continue
		}
		epoch = min(max(epoch, b.LeaderEpoch()), d.part.Epoch) // tiered records can stem from yet another cluster
		if size == 0 && b.BaseOffset() > v.End && v.End < d.part.Start {
			return d.filler(v.End, b.BaseOffset(), epoch, b.AppendTime()), nil
		}
		b.SetTopic(d.id.Topic)
		b.Stamp(b.BaseOffset(), epoch, b.AppendTime(), b.AppendTimeType())
		if size += len(b); size >= limit {
			break
		}
	}
	data, d.rest = d.rest[:size], d.rest[size:]
	return data, nil
}

// filler returns an empty batch for offsets below the log start.
func (d *download) filler(from, to wire.Offset, epoch wire.Epoch, time int64) []byte {
	return wire.EmptyBatch(d.id, from, min(to, from+math.MaxInt32), epoch, time)
}

// closingBatches aborts the transactions that were open at the cut. A topic that comes
// without its coordinators' logs, as a mirror's copy does, also needs a fork. That makes it
// forget its producers, or it could take new batches for their retries.
func (d *download) closingBatches(v *repl.View) (data []byte) {
	end, now := v.End, max(d.s.Node.Now().Wall, v.Log.LastAppendTime())
	add := func(b wire.Batch) {
		b.Stamp(end, d.epoch, now, false)
		data, end = append(data, b...), b.NextOffset()
	}
	for _, t := range v.Log.OpenTxns() {
		add(wire.Marker{Producer: t.Producer, Epoch: t.Epoch}.Batch(d.id, now))
	}
	mirrored := slices.Contains(d.part.Topic.Settings, wire.Setting{Key: coord.KeyMirrorRole, Value: "target"})
	if (mirrored || len(d.job.Request.Topics) > 0) && len(d.part.Chunks) > 0 && !d.forked(v) {
		add(wire.Fork{Offset: d.part.End}.Batch(d.id, now))
	}
	return data
}

// forked reports whether an earlier attempt has surely written the fork.
func (d *download) forked(v *repl.View) (ok bool) {
	if last, err := d.readLog(nil, v, v.End-1, 1); err == nil && v.End > d.part.End {
		_, ok = wire.Batch(last).Fork()
	}
	return ok
}
