package repair

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A job rebuilds one segment beside the running log. Its steps follow each other
// on the directory's workers, and none waits for the network. The current step
// owns the job.
type job struct {
	target  *Target
	peers   *fetch.Client
	workers *sched.Pool
	done    func(*job, error) // called once; the callee must release the job

	// As of the start.
	assignment Assignment
	view       *storage.View
	generation int64
	damage     storage.CorruptRange

	segment  *storage.Repair        // the new copy; nil before begin
	restored []storage.CorruptRange // supplied by donors, ascending

	request      peer.ReplicaReadRequest // for the first range still missing; the fields below describe it
	donors       []wire.NodeID           // not yet asked, in-sync ones first
	lacking      wire.Offset             // the donors asked so far have nothing below
	inconclusive bool                    // one of them was busy, or is in sync and did not respond
	absentDonor  bool                    // one of them, in sync or not, did not say what it has
	newerEpoch   wire.Epoch              // of the leader's batch there, if above the request's; else wire.NoEpoch
}

var errNoDonor = errors.New("no replica has an intact copy")

// step runs f on a worker. An error ends the job.
func (j *job) step(f func() error) {
	j.workers.Submit(func() {
		err := j.target.Publisher.FetchView().Err
		if err == nil {
			err = j.target.Guard.Run("repair", f)
		}
		if err != nil {
			j.done(j, err)
		}
	})
}

func (j *job) begin() (err error) {
	if j.segment, err = j.view.Repair(j.damage.From); err != nil {
		return err
	}
	return j.advance()
}

// advance copies local batches up to the next damage and asks for that.
func (j *job) advance() error {
	missing, epoch, err := j.segment.Missing()
	if err != nil {
		return err
	}
	if missing.From == missing.To {
		return j.finish()
	}
	j.request = peer.ReplicaReadRequest{ID: j.target.Name.ID, From: missing.From, To: missing.To, Epoch: epoch, RewindEpoch: j.assignment.RewindEpoch}
	if cleaned := j.view.Cleaned(); cleaned > missing.From {
		j.request.Cleaned = cleaned
	}
	j.donors, j.lacking = nil, missing.To
	j.inconclusive, j.absentDonor, j.newerEpoch = false, false, wire.NoEpoch
	for _, n := range slices.Concat(j.assignment.ISR, j.assignment.Replicas) {
		if n != j.assignment.Self && !slices.Contains(j.donors, n) {
			j.donors = append(j.donors, n)
		}
	}
	return j.ask()
}

// ask sends the request to the next donor.
func (j *job) ask() error {
	if len(j.donors) == 0 {
		if j.segment.Shorten() {
			return j.finish()
		}
		return errNoDonor
	}
	donor, resp := j.donors[0], new(peer.ReplicaReadResponse)
	j.donors = j.donors[1:]
	j.peers.Read(donor, &j.request, resp, func(body *mem.Buf, err error) {
		if err == nil {
			resp.Data = slices.Clone(resp.Data)
			j.peers.Charge(fetch.LaneUnthrottled, len(resp.Data))
		}
		if body != nil {
			body.Release()
		}
		j.step(func() error { return j.received(donor, resp, err) })
	})
	return nil
}

// received adds a donor's batches to the segment, or moves on to the next donor.
func (j *job) received(donor wire.NodeID, resp *peer.ReplicaReadResponse, err error) error {
	if err == nil && len(resp.Data) > 0 {
		if b, err := wire.ParseHeader(resp.Data); err == nil && b.LeaderEpoch() > j.request.Epoch {
			if donor == j.assignment.Leader {
				j.newerEpoch = b.LeaderEpoch()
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
	} else {
		j.absentDonor = true
		j.inconclusive = j.inconclusive || slices.Contains(j.assignment.ISR, donor) || wire.CodeOf(err) == wire.CodeBusy
	}
	return j.ask()
}

func (j *job) noteRestored(from, to wire.Offset) {
	if n := len(j.restored); n > 0 && j.restored[n-1].To == from {
		j.restored[n-1].To = to
		return
	}
	j.restored = append(j.restored, storage.CorruptRange{From: from, To: to})
}

func (j *job) finish() error {
	if err := j.segment.Finish(); err != nil {
		return err
	}
	j.done(j, nil)
	return nil
}

// release closes the job's files on a worker.
func (j *job) release() {
	if j.segment != nil {
		j.workers.Submit(j.segment.Close)
	}
}
