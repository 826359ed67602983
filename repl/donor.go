package repl

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	maxRepairBytes = 4 << 20 // of one response, unless one batch is larger
	maxDonations   = 16      // requests served at once
)

// serveRead gives another replica batches for a repair.
func (s *Set) serveRead(c *wire.Call) error {
	var req wire.ReplicaReadRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	p := s.get(req.ID)
	if p == nil {
		return errDropped
	}
	if !s.donations.TryTake(1) {
		return wire.Errorf(wire.CodeBusy, "too many repairs read from this broker")
	}
	p.dir.reads.submit(s, func() {
		defer s.donations.Give(1)
		var resp wire.ReplicaReadResponse
		err := p.aside("repair read", func() (err error) {
			resp, err = p.donate(&req)
			return err
		})
		if err != nil {
			c.ReplyError(err)
			return
		}
		s.count.bytesOut.Add(int64(len(resp.Data)))
		c.Reply(&resp)
	})
	return nil
}

func (p *Partition) donate(req *wire.ReplicaReadRequest) (resp wire.ReplicaReadResponse, err error) {
	v := p.View()
	switch {
	case v.Err != nil:
		return resp, v.Err
	case req.From < v.Start:
		return wire.ReplicaReadResponse{Next: min(v.Start, req.To)}, nil
	case req.From >= v.End || v.Log.EpochBefore(req.From+1) < req.Epoch:
		return wire.ReplicaReadResponse{Next: req.To}, nil
	}
	_, epochEnd := v.Log.EpochEnd(v.Log.EpochBefore(req.From + 1))
	for {
		resp.Data, resp.Next, err = readVerified(v.Log, req.From, min(req.To, epochEnd))
		if bad, ok := errors.AsType[*storage.CorruptRange](err); ok && req.Salvage && bad.From <= req.From {
			resp.Data, resp.Next, err = v.Log.IntactBatch(req.From, min(req.To, epochEnd, bad.To))
		}
		if len(resp.Data) > 0 && v.Log.Cleaned() < req.Cleaned {
			return wire.ReplicaReadResponse{}, p.wanted.request(v, req.Cleaned)
		}
		var bad *storage.CorruptRange
		if !errors.As(err, &bad) {
			return resp, err
		}
		p.tellDamage()
		if bad.From <= req.From {
			return wire.ReplicaReadResponse{Next: min(max(bad.To, req.From+1), req.To)}, nil
		}
		epochEnd = bad.From
	}
}

// A wantedCompaction is how far a donor must compact for another replica's repair.
// That replica has forgotten the aborted transactions in what it has compacted, and
// would never again look for superseded records there.
type wantedCompaction struct{ end atomic.Int64 }

// request asks for compaction up to end and returns the refusal for the repair.
// BUSY means that waiting will help.
func (w *wantedCompaction) request(v *View, end wire.Offset) error {
	if r, err := v.Log.Find(end-1, v.End, 1); err == nil && r.Len > 0 {
		end = r.Next // a pass cannot end inside a batch
		r.Done()
	}
	w.end.Store(int64(end))
	if v.End < end || slices.ContainsFunc(retainedDamage(v.Log), func(d storage.CorruptRange) bool { return d.From < end }) {
		return wire.Errorf(wire.CodeOffsetNotAvailable, "this replica lacks records that it needs to compact up to offset %d", end)
	}
	return wire.Errorf(wire.CodeBusy, "this replica has not compacted up to offset %d yet", end)
}

// WantedCompaction returns the offset up to which this replica must be compacted
// before it can serve another one's repair, or -1. Any goroutine may call it.
func (p *Partition) WantedCompaction() wire.Offset {
	if v, end := p.View(), wire.Offset(p.wanted.end.Load()); end > v.Start && end > v.Log.Cleaned() {
		return end
	}
	return -1
}

// readVerified returns the batch that holds from and following ones that end by to.
func readVerified(log *storage.View, from, to wire.Offset) (data []byte, next wire.Offset, err error) {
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
