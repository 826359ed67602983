package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// trimInterval spaces the deletions of consumed records from a retry partition.
const trimInterval = time.Minute

// commit sends the offsets that have advanced, with the records that move. One
// commit is in flight at a time.
func (d *dispatcher) commit() {
	if d.committing || d.commitErr != nil {
		return
	}
	d.nextCommit = d.c.now() + d.o.CommitInterval
	partitions, offsets := d.collectOffsets()
	if len(offsets) == 0 {
		return
	}
	jobs, s := d.passed, d.g.session
	who := s.at(s.applied.Generation)
	d.passed, d.committing = nil, true
	d.tasks.Go(func() {
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		defer context.AfterFunc(d.ctx, func() { // a stop waits for it, but not for ever
			task.Sleep(ctx, d.o.SessionTimeout)
			cancel()
		})()
		err := d.committer.commit(ctx, s, who, offsets, jobs)
		d.post(func() {
			d.committing = false
			switch {
			case err == nil:
				d.committed(partitions, jobs)
			case membershipLost(err) || s.ctx.Err() != nil:
				s.end(err)
			default:
				if errors.Is(err, context.Canceled) { // it must not look like a clean stop
					err = fmt.Errorf("%w: %v", context.DeadlineExceeded, err)
				}
				d.commitErr = fmt.Errorf("commit offsets of group %q: %w", d.o.Group, err)
				d.stop(err)
			}
		})
	})
}

func (d *dispatcher) collectOffsets() (partitions []*handledPartition, offsets []wire.GroupOffset) {
	d.g.x.mu.Lock()
	defer d.g.x.mu.Unlock()
	for _, j := range d.passed { // a reset may have taken its partition back to the committed offset
		j.window.owner.inCommit = true
	}
	for _, p := range d.partitions {
		if !p.opened() {
			continue
		}
		p.source.passGap()
		p.retry.passGap()
		if p.inCommit || p.uncommitted() {
			p.inCommit, p.source.committed, p.retry.committed = true, p.source.passed.Offset, p.retry.passed.Offset
			partitions, offsets = append(partitions, p), append(offsets, p.source.passed, p.retry.passed)
		} else {
			d.maybeTrim(p)
		}
	}
	return partitions, offsets
}

// committed ends diversions only now. Otherwise a crash could repeat a diverted
// record after a later one of its key was handled in the source.
func (d *dispatcher) committed(partitions []*handledPartition, jobs []*job) {
	for _, j := range jobs {
		p := j.window.owner
		if p.dropped {
			continue
		}
		if j.diverted {
			if p.diverted[j.key]--; p.diverted[j.key] <= 0 {
				delete(p.diverted, j.key)
			}
			d.charge(&p.source, 0)
		}
		d.charge(j.window, -j.size)
	}
	for _, p := range partitions {
		p.inCommit = false
		d.maybeTrim(p)
	}
}

// maybeTrim deletes the retries that are committed. Their topic has no retention, so each round of
// commits comes here, also for an idle partition, until a trim has succeeded.
func (d *dispatcher) maybeTrim(p *handledPartition) {
	before := p.retry.committed
	if before <= p.trimmed || d.c.now() < p.trimAfter && !p.draining {
		return
	}
	p.trimmed, p.trimAfter = before, d.c.now()+trimInterval
	d.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(d.c.ctx, 2*time.Second)
		defer cancel()
		if _, err := d.c.Trim(ctx, p.retry.Topic, p.retry.Partition, before); err != nil && !errors.Is(err, wire.CodeDenied) {
			d.post(func() { p.trimmed = 0 })
		}
	})
}

// A handlerCommitter sends a dispatcher's commits. It claims a transactional id
// only once a record has to move.
type handlerCommitter struct {
	c       *Client
	group   string
	timeout time.Duration
	txn     *TxnProducer
}

func (h *handlerCommitter) commit(ctx context.Context, s *groupSession, who wire.GroupMember, offsets []wire.GroupOffset, jobs []*job) error {
	h.c.dropErasedMoves(ctx, jobs)
	var moves []DelayedRecord
	for _, j := range jobs {
		if j.move != nil {
			moves = append(moves, *j.move)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(moves) == 0 {
		return s.sendOffsets(ctx, who, offsets)
	}
	err := h.c.retry(ctx, h.connect)
	if err == nil {
		err = h.txn.move(ctx, who, offsets, moves)
	}
	if err != nil {
		h.close() // its transaction may be in doubt
	}
	// The id is this member's own, so no successor holds it: the coordinator has
	// given it up, as after a power cut. The committed offsets show whether the
	// records moved, and a new membership starts from those.
	if code := wire.CodeOf(err); code == wire.CodeFencedProducer || code == wire.CodeUnknownTxn {
		return wire.Errorf(wire.CodeUnknownMember, "the member lost its transactional id: %v", err)
	}
	return err
}

func (h *handlerCommitter) connect(ctx context.Context) (err error) {
	if h.txn == nil {
		id := handlertopic.NewTxnID(h.group)
		h.txn, err = h.c.NewTxnProducer(ctx, id, TxnOptions{Timeout: min(max(h.timeout, 10*time.Second), time.Minute)})
	}
	return err
}

func (h *handlerCommitter) close() {
	if h.txn != nil {
		h.txn.Close()
		h.txn = nil
	}
}

// move writes records and commits offsets in one transaction, which it repeats
// after aborts that have a passing cause.
func (t *TxnProducer) move(ctx context.Context, who wire.GroupMember, offsets []wire.GroupOffset, records []DelayedRecord) error {
	write := func() error {
		var delayed []DelayedRecord
		for _, r := range records {
			if r.After > 0 {
				delayed = append(delayed, r)
			} else if err := t.ProduceAsync(ctx, r.Record, nil); err != nil {
				return err
			}
		}
		if _, err := t.ScheduleAll(ctx, delayed); err != nil {
			return err
		}
		return t.sendOffsets(ctx, who, offsets)
	}
	for n := 1; ; n++ {
		err := t.Transact(ctx, write)
		if !worthRepeating(err) || membershipLost(err) || !task.Sleep(ctx, t.c.back.PollPause(n)) {
			return err
		}
	}
}
