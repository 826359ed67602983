package fetch

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A partition is a target partition during one local leader epoch.
type partition struct {
	wire.MirrorPartition
	epoch   wire.Epoch
	replica *repl.Partition // nil: the position must be loaded from the log
	position
	intactFrom  wire.Offset // see standby.Progress
	sourceStart wire.Offset // when the topic was linked

	addr         string // of the source's leader; "": unknown
	routeNumber  int
	restsIn      *session // nil: it is awake
	listed       bool     // in fetcher.awake
	retired      bool     // no longer in fetcher.partitions, though a fetch may still have it
	sourceEpoch  wire.Epoch
	sourceMeta   wire.TopicMeta // from which sourceEpoch was taken
	fence        fence          // at which the current fetch is cut
	fetchedEpoch wire.Epoch     // of the source leader that responded last
	suspicion    error          // fatal, but unconfirmed
	busy         bool
	trimming     bool
	retryAt      time.Duration
	servedAt     time.Duration // when it last got batches
	current      bool          // the last fetch reached the source's high watermark
	syncedAt     int64         // the copy has all that the source had committed then, in ms; 0: unknown
	txn          openTxn
}

// problem says why p is not being copied; "" if it is.
func (p *partition) problem() string { return cmp.Or(p.Error, p.txn.problem()) }

func (p *partition) due(now time.Duration) bool {
	return !p.busy && !p.Fatal && p.suspicion == nil && p.retryAt <= now
}

func (p *partition) route() upstream.Route {
	return upstream.Route{Addr: p.addr, Number: p.routeNumber}
}

func (p *partition) fetchPosition(maxBytes uint32) wire.FetchPartition {
	return wire.FetchPartition{Topic: p.SourceTopic, Partition: p.ID.Partition, Offset: p.from, Epoch: p.sourceEpoch, LastEpoch: p.lastEpoch, MaxBytes: maxBytes}
}

// load reads the position from the log, once all of it is committed.
func (r *Fetcher) load(p *partition) {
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
		r.Post(func() {
			if p.busy = false; err != nil {
				r.fail(p, err)
				return
			}
			p.replica, p.Error, p.intactFrom = replica, "", v.End
			synced := p.syncedAt
			if p.resume(v.End, last, r.ID); r.FromKafka() && last != nil { // its append time is that of the copying
				p.last, p.syncedAt = p.overlap, max(synced, min(last.MaxTime(), last.AppendTime()))
			}
		})
	})
}

// resume continues a log that ends with the batch last, or is empty.
func (p *partition) resume(end wire.Offset, last wire.Batch, mirror wire.UUID) {
	p.End, p.position = end, position{end: end, from: end, lastEpoch: wire.NoEpoch}
	if end == 0 || last != nil && isFiller(last) {
		p.skipTo = p.sourceStart
	}
	if last == nil {
		return
	}
	p.overlap, p.from, p.syncedAt = last[:wire.HeaderSize], end-1, max(p.syncedAt, last.AppendTime())
	if fork, ok := last.Fork(); ok && fork.Mirror == mirror {
		p.Forked, p.End = true, fork.Offset
	} else if m, ok := last.Marker(); ok && m.Number < 0 {
		p.aborts = -m.Number
	}
}

// lastBatch reads the stored header of the last batch, all of it if it is a control
// batch, or nil if the log is empty. done runs on any goroutine.
func (r *Fetcher) lastBatch(id wire.PartitionID, v *repl.View, done func(wire.Batch, error)) {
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
	r.Data.Fetch(f)
}

// write appends stamped batches on the pool. After a failure the position is
// loaded again, since the batches may be in the log.
func (r *Fetcher) write(p *partition, data []byte, done func(error)) {
	replica := p.replica
	finish := r.Then(func(err error) {
		if err != nil {
			p.replica = nil
		}
		done(err)
	})
	if err := cmp.Or(r.Data.Admission.CheckDisk(replica.Dir(), admission.Refuse), replica.Admit(r.Now())); err != nil && !r.Ended() {
		done(err)
		return
	}
	r.Pool.Submit(func() {
		end := r.Erased.BeginAppend(p.ID)
		appended := func(err error) {
			end()
			finish(err)
		}
		if kept, err := r.withoutErased(p.ID, data); err != nil {
			appended(err)
		} else {
			replica.AppendMirrored(p.epoch, kept, AppendTimeout, appended)
		}
	}, nil)
}

// fork ends the mirrored part of the log.
func (r *Fetcher) fork(p *partition) {
	p.busy, p.End = true, p.end-wire.Offset(p.aborts)
	r.write(p, p.forkBatches(wire.Fork{Mirror: r.ID, Offset: p.End}, r.Now().Wall), func(err error) {
		if p.busy, p.Forked = false, err == nil; err != nil {
			r.fail(p, err)
		}
	})
}

// forkBatches aborts the open transactions, whose coordinators are in the other
// cluster, and ends with f. The markers have the numbers -1, -2 and so on, so that
// a leader that inherits only some of them can tell where the source's records end.
func (p *partition) forkBatches(f wire.Fork, now int64) (data []byte) {
	log := p.replica.View().Log
	end, now := p.end, max(now, log.LastAppendTime())
	add := func(b wire.Batch) {
		b.Stamp(end, p.epoch, now, false)
		data, end = append(data, b...), b.NextOffset()
	}
	for _, t := range log.OpenTxns() {
		add(wire.Marker{Producer: t.Producer, Epoch: t.Epoch, Number: int64(f.Offset - end - 1)}.Batch(p.ID, now))
	}
	add(f.Batch(p.ID, now))
	return data
}
