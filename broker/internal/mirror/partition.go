package mirror

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A partition is a target partition during one local leader epoch.
type partition struct {
	wire.MirrorPartition
	epoch   wire.Epoch
	replica *repl.Partition // nil: the position must be loaded from the log
	position

	addr        string // of the source's leader; "": unknown
	sourceEpoch wire.Epoch
	busy        bool
	retryAt     time.Duration
	servedAt    time.Duration // when it last got batches
	current     bool          // the last fetch reached the source's high watermark
	syncedAt    int64         // the copy has all that the source had committed then, in ms; 0: unknown
}

func (p *partition) due(now time.Duration) bool { return !p.busy && !p.Fatal && p.retryAt <= now }

// load reads the position from the log, once all of it is committed.
func (r *runner) load(p *partition) {
	replica, err := r.Data.Leader(p.ID)
	if err != nil {
		r.fail(p, err)
		return
	}
	v := replica.View()
	if v.Err != nil || !v.Leading || v.Epoch != p.epoch || v.Committed < v.End {
		p.Error = cmp.Or(v.Err, errors.New("waiting for the local replicas")).Error()
		return
	}
	p.busy = true
	r.lastBatch(p.ID, v, func(last wire.Batch, err error) {
		r.post(func() {
			if p.busy = false; err != nil {
				r.fail(p, err)
				return
			}
			p.replica, p.End, p.Error = replica, v.End, ""
			p.position = position{end: v.End, from: v.End, lastEpoch: wire.NoEpoch}
			if last != nil {
				p.overlap, p.from, p.syncedAt = slices.Clone(last[:wire.HeaderSize]), v.End-1, max(p.syncedAt, last.AppendTime())
				if fork, ok := last.Fork(); ok && fork.Mirror == r.id {
					p.Forked, p.End = true, fork.Offset
				}
			}
		})
	})
}

// lastBatch reads the stored header of the last batch, all of it if it is a control
// batch, or nil if the log is empty. done runs on any goroutine.
func (s *Service) lastBatch(id wire.PartitionID, v *repl.View, done func(wire.Batch, error)) {
	f := &dataplane.Fetch{MaxBytes: 1, Form: dataplane.Bytes, Positions: []wire.FetchPartition{{
		Topic: id.Topic, Partition: id.Partition, Offset: v.End - 1, Epoch: v.Epoch, LastEpoch: wire.NoEpoch, MaxBytes: 1}}}
	f.Done = func(err error) {
		defer f.Release()
		var b wire.Batch
		switch {
		case err != nil, f.Results[0].Code == wire.CodeOutOfRange:
		case f.Results[0].Code != wire.CodeOK:
			err = f.Results[0].Code
		default:
			if b, err = wire.ParseHeader(f.Results[0].Data); err == nil && !b.Control() {
				b = b[:wire.HeaderSize]
			}
		}
		done(slices.Clone(b), err)
	}
	s.Data.Fetch(f)
}

// write appends stamped batches on the pool. After a failure the position is
// loaded again, since the batches may be in the log.
func (r *runner) write(p *partition, data []byte, done func(error)) {
	replica := p.replica
	finish := r.then(func(err error) {
		if err != nil {
			p.replica = nil
		}
		done(err)
	})
	if err := cmp.Or(r.Data.Admission.CheckDisk(replica.Dir(), admission.Refuse), replica.Admit(r.Now())); err != nil && !r.forks() {
		done(err)
		return
	}
	r.pool.Submit(func() { replica.AppendMirrored(p.epoch, data, appendTimeout, finish) }, nil)
}

// fork ends the mirrored part of the log: it aborts the open transactions, whose
// coordinators are in the other cluster, and appends a wire.Fork.
func (r *runner) fork(p *partition) {
	log := p.replica.View().Log
	end, now := p.end, max(r.Now().Wall, log.LastAppendTime())
	var data []byte
	add := func(b wire.Batch) {
		b.Stamp(end, p.epoch, now, false)
		data, end = append(data, b...), b.NextOffset()
	}
	for _, t := range log.OpenTxns() {
		add(wire.Marker{Producer: t.Producer, Epoch: t.Epoch}.Batch(p.ID, now))
	}
	add(wire.Fork{Mirror: r.id, Offset: p.end}.Batch(p.ID, now))
	p.busy = true
	r.write(p, data, func(err error) {
		if p.busy, p.Forked = false, err == nil; err != nil {
			r.fail(p, err)
		}
	})
}
