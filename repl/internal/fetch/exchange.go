package fetch

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire/peer"
)

// Exchanges are pooled and bind their callback once, so that a round of
// replication allocates nothing in the fetcher.
var exchanges sync.Pool

// An exchange is one request and its response. The transport owns it until it calls done.
// It is reused once all of its results have been applied or dropped.
type exchange struct {
	fetcher *fetcher
	req     peer.ReplicaFetchRequest
	resp    peer.ReplicaFetchResponse
	sent    time.Duration
	done    func(*mem.Buf, error) // finish

	body       *mem.Buf     // holds the results' bytes; may be nil
	deliveries []delivery   // parallel to resp.Results
	recipients []recipient  // of the results and the watermarks
	holders    atomic.Int32 // the queued deliveries, and fetcher.received
}

// A delivery is a result that waits in a link for its partition's event loop.
type delivery struct {
	exchange  *exchange
	result    *peer.ReplicaResult
	backlog   *atomic.Int64 // which counts the result's bytes
	recipient int           // index in exchange.recipients
	next      *delivery
}

// A recipient is a partition that a response has brought so many bytes.
type recipient struct {
	follower Follower
	bytes    int
}

func newExchange(f *fetcher, now time.Duration) *exchange {
	x, ok := exchanges.Get().(*exchange)
	if !ok {
		x = new(exchange)
		x.done = x.finish
	}
	x.fetcher, x.sent = f, now
	return x
}

func (x *exchange) finish(body *mem.Buf, err error) {
	f := x.fetcher
	now := f.client.rt.Now()
	if err != nil {
		parked := max(time.Duration(x.req.MaxWaitMillis)*time.Millisecond-fetchWait, 0)
		f.failed(x.req.Session, now.Mono-x.sent-parked, err)
		return
	}
	x.body = body
	x.holders.Store(1)
	f.received(x, now)
}

// release ends one hold on x. The last one frees it.
func (x *exchange) release() {
	if x.holders.Add(-1) > 0 {
		return
	}
	if x.body != nil {
		x.body.Release()
	}
	if max(cap(x.req.Positions), cap(x.resp.Results), cap(x.resp.Watermarks)) > maxPooledPositions {
		return
	}
	clear(x.resp.Results)
	clear(x.deliveries)
	clear(x.recipients)
	x.resp.Results, x.deliveries, x.recipients = x.resp.Results[:0], x.deliveries[:0], x.recipients[:0]
	x.fetcher, x.body = nil, nil
	exchanges.Put(x)
}

// release follows the use of d's result.
func (d *delivery) release() {
	d.backlog.Add(-int64(len(d.result.Data)))
	d.exchange.release()
}
