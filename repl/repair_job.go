package repl

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A repairJob rebuilds one segment outside the turn. Its steps follow each other
// on the directory's workers, and none waits for the network.
type repairJob struct {
	p      *Partition
	role   *Assignment
	view   *storage.View
	edits  int64
	damage storage.CorruptRange

	segment  *storage.Repair
	request  wire.ReplicaReadRequest
	donors   []wire.NodeID // not yet asked for request
	lacking  wire.Offset   // the donors asked so far have nothing below
	unsure   bool          // one of them is busy, or is in sync and did not answer
	newer    wire.Epoch    // the leader's there, if above the request's
	restored []storage.CorruptRange
}

var errNoDonor = errors.New("no replica has an intact copy")

// step runs f on a worker. An error ends the job.
func (j *repairJob) step(f func() error) {
	j.p.dir.repairs.submit(j.p.set, func() {
		err := j.p.View().Err
		if err == nil {
			err = j.p.aside("repair", f)
		}
		if err != nil {
			j.end(err)
		}
	})
}

func (j *repairJob) begin() (err error) {
	if j.segment, err = j.view.Repair(j.damage.From); err != nil {
		return err
	}
	return j.advance()
}

// advance copies local batches up to the next damage and asks for that.
func (j *repairJob) advance() error {
	missing, epoch, err := j.segment.Missing()
	if err != nil {
		return err
	}
	if missing.From == missing.To {
		return j.finish()
	}
	j.request = wire.ReplicaReadRequest{ID: j.p.id, From: missing.From, To: missing.To, Epoch: epoch}
	if cleaned := j.view.Cleaned(); cleaned > missing.From {
		j.request.Cleaned = cleaned
	}
	j.donors, j.lacking, j.unsure, j.newer = nil, missing.To, false, wire.NoEpoch
	for _, n := range slices.Concat(j.role.ISR, j.role.Replicas) {
		if n != j.p.set.config.Self && !slices.Contains(j.donors, n) {
			j.donors = append(j.donors, n)
		}
	}
	return j.ask()
}

// ask sends the request to the next donor.
func (j *repairJob) ask() error {
	s := j.p.set
	if len(j.donors) == 0 {
		if j.segment.Shorten() {
			return j.finish()
		}
		return errNoDonor
	}
	donor, resp := j.donors[0], new(wire.ReplicaReadResponse)
	j.donors = j.donors[1:]
	s.afterThrottle(func() {
		s.config.Call(donor, LaneCatchUp, &j.request, resp, func(body *mem.Buf, err error) {
			if err == nil {
				resp.Data = slices.Clone(resp.Data)
				s.fetchedBytes(LaneCatchUp, len(resp.Data))
			}
			if body != nil {
				body.Release()
			}
			j.step(func() error { return j.received(donor, resp, err) })
		})
	})
	return nil
}

// afterThrottle calls f once the catch-up bytes fetched so far are paid for.
func (s *Set) afterThrottle(f func()) {
	t, now := s.catchUp.Load(), mem.Now{Mono: s.mono()}
	if t == nil {
		f()
		return
	}
	s.wheel.At(now.Mono+t.Wait(now), f)
}

func (j *repairJob) received(donor wire.NodeID, resp *wire.ReplicaReadResponse, err error) error {
	if err == nil && len(resp.Data) > 0 {
		if b, err := wire.ParseHeader(resp.Data); err == nil && b.LeaderEpoch() > j.request.Epoch {
			if donor == j.role.Leader {
				j.newer = b.LeaderEpoch()
			}
			return j.ask()
		}
		if err = j.segment.Supply(resp.Data); err != nil && !errors.Is(err, wire.ErrCorrupt) {
			return err
		}
		if next := j.segment.Next(); next > j.request.From {
			j.noteRestored(j.request.From, next)
			return j.advance()
		}
	}
	if err == nil {
		j.lacking = min(j.lacking, max(resp.Next, j.request.From+1))
	} else if slices.Contains(j.role.ISR, donor) || wire.CodeOf(err) == wire.CodeBusy {
		j.unsure = true
	}
	return j.ask()
}

func (j *repairJob) noteRestored(from, to wire.Offset) {
	if n := len(j.restored); n > 0 && j.restored[n-1].To == from {
		j.restored[n-1].To = to
		return
	}
	j.restored = append(j.restored, storage.CorruptRange{From: from, To: to})
}

func (j *repairJob) finish() error {
	if err := j.segment.Finish(); err != nil {
		return err
	}
	j.end(nil)
	return nil
}

// end hands the outcome to the turn.
func (j *repairJob) end(err error) {
	release := func() {
		if j.segment != nil {
			j.p.dir.repairs.submit(j.p.set, j.segment.Close)
		}
	}
	if !j.p.withLog(func(_ mem.Now, down error) {
		defer release()
		if j.p.repair.running = false; down == nil && j.edits == j.p.edits.Load() {
			j.apply(err)
		}
	}) {
		release()
	}
}

// apply swaps the segment in, or moves the pass beyond what could not be repaired.
func (j *repairJob) apply(err error) {
	p, r := j.p, &j.p.repair
	replay := err == nil && r.missed && j.segment.HasProducers()
	if replay {
		err = p.log.MarkReplay()
	}
	if err == nil {
		err = p.log.Swap(j.segment.Rewrite)
	}
	switch r.next = j.damage.To; {
	case err == nil:
		_, r.next = j.segment.Span()
		r.needReplay = r.needReplay || replay
		r.lost = nil
		p.tellDamage()
		for _, d := range j.restored {
			p.set.count.repairs.Add(1)
			p.emit(Event{Kind: LogRepaired, From: d.From, To: d.To})
		}
	case err == errNoDonor && j.newer != wire.NoEpoch:
		// Once the follower has caught up, it is known to have the leader's log. The
		// start of that epoch was then lost with the batches.
		if r.unsure = true; p.follower.caughtUp && p.role.LeaderEpoch == j.role.LeaderEpoch {
			p.log.CorrectEpoch(j.newer, j.request.From)
			p.changed.Store(true)
			r.pause = 0
		}
	case err == errNoDonor:
		r.unsure = r.unsure || j.unsure || len(j.role.ISR) == 0
		if j.request.From == j.damage.From {
			r.next = j.lacking
		} else if _, to := j.segment.Span(); to < r.next { // the damage goes on in other segments
			r.next = to
		}
	default:
		p.repairFailed(err)
	}
}
