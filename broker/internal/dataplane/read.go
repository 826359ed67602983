package dataplane

import "github.com/teralog/teralog/wire"

// Read passes decompressed batches to use, starting with the one that holds
// from: at least one, and as many as fit maxBytes. It returns the offsets they
// cover, with an error those it located. Unlike Fetch, Read blocks
// and checks neither access nor quotas.
func (d *Plane) Read(id wire.PartitionID, from wire.Offset, maxBytes int, use func(batches []byte) error) (first, next wire.Offset, err error) {
	f := &Fetch{plane: d, allowed: onDisk, MaxBytes: int64(maxBytes), Positions: []wire.FetchPartition{{
		Topic: id.Topic, Partition: id.Partition, Offset: from, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: uint32(maxBytes),
	}}}
	defer f.Release()
	for f.locate(d.Now()); len(f.pending) > 0; f.locate(d.Now()) {
		await(f.pending[0])
	}
	if len(f.spans) == 0 {
		return from, from, f.lastErr
	}
	var decoder wire.Decoder
	defer decoder.Release()
	s := &f.spans[0]
	plain, next, err := f.decompressSpan(s, f.MaxBytes, &decoder)
	if err != nil {
		return s.First, s.Next, err
	}
	defer plain.release()
	return wire.Batch(plain.B).BaseOffset(), next, use(plain.B)
}

// FindOffset is to ListOffsets what Read is to Fetch.
func (d *Plane) FindOffset(q wire.OffsetQuery) (wire.Offset, error) {
	var r wire.OffsetResult
	err := d.findOffset(nil, q, false, &r)
	if download, ok := err.(pendingRead); ok {
		await(download)
		return d.FindOffset(q)
	}
	return r.Offset, err
}

func await(download pendingRead) {
	done := make(chan struct{})
	download.Notify(func() { close(done) })
	<-done
}
