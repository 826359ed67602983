package fetch

import (
	"sync"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	// Each file range costs a sendfile, a packet and a wake-up of the follower. Up to
	// these sizes, in bytes, it is cheaper to copy the ranges and write once.
	maxCopiedRange = 32 << 10 // on average
	maxCopiedBytes = 512 << 10

	// maxPooledPositions bounds the messages whose memory is reused.
	maxPooledPositions = 1024
)

// A response is being assembled. It belongs to one goroutine until release.
type response struct {
	peer.ReplicaFetchResponse
	ranges          []storage.Range // the batches of the results that have some
	bytes, maxBytes int
	files           []wire.FileRange // scratch
}

var responses = sync.Pool{New: func() any { return new(response) }}

func (r *response) entries() int { return len(r.Results) + len(r.Watermarks) }

func (r *response) full() bool { return r.bytes >= r.maxBytes || r.entries() >= maxPositions }

// send responds to c, and ends the use of the ranges.
func (r *response) send(c *rpc.Call) {
	size := 0
	for i := range r.ranges {
		size += int(r.ranges[i].Len)
		r.files = append(r.files, r.ranges[i].FileRange)
	}
	if size > min(len(r.ranges)*maxCopiedRange, maxCopiedBytes) || !c.ReplyFilled(&r.ReplicaFetchResponse, size, r) {
		c.ReplyFiles(&r.ReplicaFetchResponse, r.files)
		return
	}
	for _, f := range r.files {
		f.Done()
	}
}

// Fill implements rpc.Filler. It fails if a range is not in memory.
func (r *response) Fill(p []byte) bool {
	for i := range r.ranges {
		n := r.ranges[i].Len
		if !r.ranges[i].ReadNow(p[:n]) {
			return false
		}
		p = p[n:]
	}
	return true
}

func (r *response) release() {
	if max(cap(r.Results), cap(r.Watermarks)) > maxPooledPositions {
		return
	}
	clear(r.Results)
	clear(r.ranges)
	clear(r.files)
	r.Results, r.ranges, r.files, r.bytes = r.Results[:0], r.ranges[:0], r.files[:0], 0
	r.Watermarks = r.Watermarks[:0]
	responses.Put(r)
}
