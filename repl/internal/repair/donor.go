package repair

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	maxRepairBytes = 4 << 20 // of one response, unless one batch is larger
	maxDonations   = 16      // requests served at once
)

// A Server runs a node's reads for the repairs of other nodes. It is safe for
// concurrent use.
type Server struct {
	running  *mem.Budget // requests
	bytesOut mem.Counter
}

// NewServer returns a server.
func NewServer() *Server { return &Server{running: mem.NewBudget(maxDonations)} }

// BytesOut returns the total of record bytes sent.
func (s *Server) BytesOut() int64 { return s.bytesOut.Load() }

// Serve reads from d on a worker and responds to c. If it returns an error, the
// caller must respond with it.
func (s *Server) Serve(c *rpc.Call, req *peer.ReplicaReadRequest, d *Donor) error {
	if !s.running.TryTake(1) {
		return wire.Errorf(wire.CodeBusy, "too many repairs read from this broker")
	}
	d.readers.Submit(func() {
		defer s.running.Give(1)
		var resp peer.ReplicaReadResponse
		err := d.guard.Run("repair read", func() (err error) {
			resp, err = d.read(req)
			return err
		})
		if err != nil {
			c.ReplyError(err)
			return
		}
		s.bytesOut.Add(int64(len(resp.Data)))
		c.Reply(&resp)
	})
	return nil
}

// A Donor reads one log for other replicas. It uses only published views, and is
// safe for concurrent use.
type Donor struct {
	OnWanted func() // if set before use, follows a change of WantedCompaction

	publisher Publisher
	guard     *sched.Guard
	readers   *sched.Pool

	// compactTo is how far this log must be compacted for the last requester. That
	// replica has forgotten the aborted transactions in what it has compacted, and
	// would never again look for superseded records there.
	compactTo atomic.Int64
}

// NewDonor returns the donor of t's log.
func NewDonor(t *Target, readers *sched.Pool) *Donor {
	return &Donor{publisher: t.Publisher, guard: t.Guard, readers: readers}
}

// read returns intact batches of one epoch from req.From on. If it has none,
// resp.Next is the first offset that it may have.
func (d *Donor) read(req *peer.ReplicaReadRequest) (resp peer.ReplicaReadResponse, err error) {
	v := d.publisher.FetchView()
	switch {
	case v.Err != nil:
		return resp, v.Err
	case req.RewindEpoch > max(v.Epoch, v.Log.EpochBefore(v.End), 0):
		return resp, wire.Errorf(wire.CodeBusy, "this replica has not followed the failback of epoch %d yet", req.RewindEpoch)
	case req.From < v.Start:
		return peer.ReplicaReadResponse{Next: min(v.Start, req.To)}, nil
	case req.From >= v.End || v.Log.EpochBefore(req.From+1) < req.Epoch:
		return peer.ReplicaReadResponse{Next: req.To}, nil
	}
	_, epochEnd := v.Log.EpochEnd(v.Log.EpochBefore(req.From + 1))
	for {
		resp.Data, resp.Next, err = ReadVerified(v.Log, req.From, min(req.To, epochEnd))
		if bad, ok := errors.AsType[*storage.CorruptRange](err); ok && req.Salvage && bad.From <= req.From {
			resp.Data, resp.Next, err = v.Log.IntactBatch(req.From, min(req.To, epochEnd, bad.To))
		}
		if len(resp.Data) > 0 && v.Log.Cleaned() < req.Cleaned {
			return peer.ReplicaReadResponse{}, d.requestCompaction(v, req.Cleaned)
		}
		var bad *storage.CorruptRange
		if !errors.As(err, &bad) {
			return resp, err
		}
		d.publisher.ReportDamage()
		if bad.From <= req.From {
			return peer.ReplicaReadResponse{Next: min(max(bad.To, req.From+1), req.To)}, nil
		}
		epochEnd = bad.From
	}
}

// requestCompaction asks for compaction up to end and returns the refusal for the repair.
// BUSY means that waiting will help.
func (d *Donor) requestCompaction(v fetch.View, end wire.Offset) error {
	if r, err := v.Log.Find(end-1, v.End, 1); err == nil && r.Len > 0 {
		end = r.Next // a pass cannot end inside a batch
		r.Done()
	}
	if d.compactTo.Store(int64(end)); d.OnWanted != nil {
		d.OnWanted()
	}
	if v.End < end || slices.ContainsFunc(retainedDamage(v.Log), func(r storage.CorruptRange) bool { return r.From < end }) {
		return wire.Errorf(wire.CodeOffsetNotAvailable, "this replica lacks records that it needs to compact up to offset %d", end)
	}
	return wire.Errorf(wire.CodeBusy, "this replica has not compacted up to offset %d yet", end)
}

// WantedCompaction returns the offset up to which a repair needs this log compacted, or -1.
func (d *Donor) WantedCompaction() wire.Offset {
	end := wire.Offset(d.compactTo.Load())
	if end == 0 {
		return -1
	}
	if v := d.publisher.FetchView(); end > v.Start && end > v.Log.Cleaned() {
		return end
	}
	return -1
}

// Edited forgets the wanted compaction, whose offset a log edit may have removed.
func (d *Donor) Edited() { d.compactTo.Store(0) }

// ReadVerified returns the batch that holds from and following ones that end by to.
func ReadVerified(log *storage.View, from, to wire.Offset) (data []byte, next wire.Offset, err error) {
	found, err := log.Find(from, to, maxRepairBytes)
	if err == nil && found.Len == 0 {
		found, err = log.Find(from, log.End(), 1)
	}
	if err != nil || found.Len == 0 {
		return nil, to, err
	}
	defer found.Done()
	if err := found.Check(); err != nil {
		return nil, 0, err
	}
	data = make([]byte, found.Len)
	if n, err := found.R.ReadAt(data, found.Off); n < len(data) {
		return nil, 0, wire.Errorf(wire.CodeStorageError, "read at offset %d: %v", from, err)
	}
	return data, found.Next, nil
}
