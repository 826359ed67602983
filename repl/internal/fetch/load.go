package fetch

import (
	"errors"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// load prepares res on a worker and queues the feed again.
func (f *feed) load(v View, res peer.ReplicaResult, maxBytes int) {
	src, end := f.source, f.at.End
	f.loading = true
	done := func() { f.resume(&res) }
	src.readers.Submit(func() {
		if err := src.guard.Run("replica fetch", func() error { return src.readAhead(v, end, maxBytes, &res) }); err != nil {
			res.Code = wire.CodeStorageError
		}
		if res.Code == wire.CodeOK {
			done()
			return
		}
		miss := Miss{Code: res.Code, End: end, Epoch: v.Epoch}
		res.Code = wire.CodeStorageError
		src.leader.Resolve(miss, &res, done)
	})
}

// readAhead reads and verifies the batches at a follower's log end, and sets
// res.Offset to where they end. If the follower must restart its log, it sets
// OUT_OF_RANGE and the offset of the first batch; if they are damaged, CORRUPT.
func (src *Source) readAhead(v View, end wire.Offset, maxBytes int, res *peer.ReplicaResult) error {
	from, restart := max(end, v.Start), res.Code == wire.CodeOutOfRange
	if restart {
		from = v.Start
	}
	found, err := v.Log.Find(from, v.End, maxBytes)
	if err == nil && found.Len > 0 {
		found.Sound() // or drop-behind would evict the range before it is sent
		defer found.Done()
		err = found.Check()
	}
	var bad *storage.CorruptRange
	switch {
	case errors.As(err, &bad):
		src.publisher.ReportDamage()
		if found.Next = bad.From; bad.From <= from {
			res.Code, found.First = wire.CodeCorrupt, max(bad.From, v.Log.FirstBase())
		}
	case err != nil:
		return err
	}
	res.Offset = found.Next
	if restart || found.First > end {
		res.Code, res.Offset = wire.CodeOutOfRange, found.First
	}
	return nil
}

// prefetch reads and verifies the next batches while the follower appends the
// previous ones. The fetch that needs them reports any error.
func (f *feed) prefetch(v View, from wire.Offset, maxBytes int) {
	src := f.source
	f.loading = true
	src.readers.Submit(func() {
		src.guard.Run("replica fetch", func() error {
			found, err := v.Log.Find(from, v.End, maxBytes)
			if err != nil || found.Len == 0 {
				return err
			}
			if !found.Sound() {
				err = found.Check()
			}
			found.Done()
			return err
		})
		f.resume(nil)
	})
}

// resume queues the feed again after a worker has prepared loaded, which may be nil.
func (f *feed) resume(loaded *peer.ReplicaResult) {
	s := f.session
	s.mu.Lock()
	f.loading, f.loaded = false, loaded
	s.mu.Unlock()
	s.urgent.push(f)
	s.respond()
}
