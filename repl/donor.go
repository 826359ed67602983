package repl

import (
	"errors"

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
	case v.Log.Cleaned() < req.Cleaned:
		return resp, wire.Errorf(wire.CodeBusy, "this replica has not compacted up to offset %d yet", req.Cleaned)
	}
	_, epochEnd := v.Log.EpochEnd(v.Log.EpochBefore(req.From + 1))
	for {
		resp.Data, resp.Next, err = readVerified(v.Log, req.From, min(req.To, epochEnd))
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
