package backup

import (
	"math"
	"sort"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/base/task"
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
	thinner thinner
}

func (d *download) copy() error {
	for _, step := range []func() error{d.rescan, d.prepareThinning, d.appendChunks, d.closeLog, d.trim} {
		if err := step(); err != nil {
			return err
		}
	}
	_, _, err := d.replicated()
	return err
}

// rescan repeats the driver's scan of a damaged partition. The results must agree, so that
// every leader writes the same log, with the holes that the job has reported.
func (d *download) rescan() (err error) {
	digest, damaged := d.reportedDamage()
	if !damaged {
		return nil
	}
	d.scan = newScan(d.part)
	for !d.scan.done() {
		if d.buf, err = d.scan.readNext(d.repo, d.buf); err != nil {
			return err
		}
		d.s.downloaded.Add(int64(len(d.buf)))
		if err := d.moved(len(d.buf)); err != nil {
			return err
		}
	}
	if d.scan.digest() != digest {
		return d.errDamageChanged()
	}
	return nil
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

func (d *download) appendChunks() error {
	for {
		p, v, err := d.leader()
		if err != nil || v.End >= d.part.End {
			return err
		}
		data, err := d.batches(v)
		if err != nil {
			return err
		}
		if err := d.append(p, data); err != nil {
			return err
		}
	}
}

// replicated is leader for a log that is committed to its end.
func (d *download) replicated() (*repl.Partition, *repl.View, error) {
	p, v, err := d.leader()
	if err == nil && v.Committed < max(v.End, d.part.End) {
		err = waiting("%v is not replicated yet", d.part)
	}
	return p, v, err
}

func (d *download) closeLog() error {
	p, v, err := d.replicated()
	if err != nil {
		return err
	}
	return d.append(p, d.closingBatches(v))
}

func (d *download) trim() error {
	p, _, err := d.replicated()
	if err != nil || d.part.Start == 0 {
		return err
	}
	trim := (*repl.Partition).Trim
	if d.s.Data.Remote.Holds(d.id.Topic) {
		trim = d.s.Data.Remote.Trim
	}
	_, err = task.Await(d.co, func(done func(wire.Offset, error)) { trim(p, d.part.Start, done) })
	return d.written(0, err)
}

func (d *download) append(p *repl.Partition, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	if err := d.s.Data.Admission.CheckDisk(p.Dir(), admission.Refuse); err != nil {
		return err
	}
	err := d.co.Wait(func(done func(error)) { p.AppendMirrored(d.epoch, data, appendTimeout, done) })
	return d.written(len(data), err)
}

func (d *download) written(n int, err error) error {
	switch {
	case wire.CodeOf(err) == wire.CodeNotEnoughReplicas:
		return waiting("write %v: %v; start or replace the brokers that are down, or cancel and restore with -r 1", d.part, err)
	case err != nil:
		return waiting("write %v: %v", d.part, err)
	}
	return d.moved(n)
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
		if d.rest, err = d.thinner.thin(d.rest); err != nil {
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
	if (isCopy(d.part.Topic) || len(d.job.Request.Topics) > 0) && len(d.part.Chunks) > 0 && !d.forked(v) {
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
