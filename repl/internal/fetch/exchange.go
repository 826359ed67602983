package fetch

import (
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// These types are pooled and bind their callbacks once, so that a round of
// replication allocates nothing in the fetcher.
var exchanges, deliveries sync.Pool

// An exchange is a request in flight. The transport owns it until it calls done.
type exchange struct {
	fetcher *fetcher
	req     wire.ReplicaFetchRequest
	resp    wire.ReplicaFetchResponse
	sent    time.Duration
	done    func(*mem.Buf, error) // finish
}

func newExchange(f *fetcher) *exchange {
	x, ok := exchanges.Get().(*exchange)
	if !ok {
		x = new(exchange)
		x.done = x.finish
	}
	x.fetcher, x.sent = f, f.client.rt.Mono()
	return x
}

func (x *exchange) finish(body *mem.Buf, err error) {
	f := x.fetcher
	took := f.client.rt.Mono() - x.sent
	if err != nil {
		parked := max(time.Duration(x.req.MaxWaitMillis)*time.Millisecond-fetchWait, 0)
		f.failed(x.req.Session, took-parked, err)
		return
	}
	f.received(x.req.Session, took, &x.resp, body)
	if max(cap(x.req.Positions), cap(x.resp.Results)) <= maxPooledPositions {
		clear(x.resp.Results)
		x.fetcher, x.resp.Results = nil, x.resp.Results[:0]
		exchanges.Put(x)
	}
}

// A delivery is a result on its way to a partition's event loop.
type delivery struct {
	fetcher *fetcher
	cursor  *Cursor
	result  wire.ReplicaResult
	body    *mem.Buf      // holds the result's bytes; may be nil
	run     func(mem.Now) // apply
}

// newDelivery retains body until release.
func newDelivery(f *fetcher, c *Cursor, r *wire.ReplicaResult, body *mem.Buf) *delivery {
	d, ok := deliveries.Get().(*delivery)
	if !ok {
		d = new(delivery)
		d.run = d.apply
	}
	if body != nil {
		body.Retain()
	}
	d.fetcher, d.cursor, d.result, d.body = f, c, *r, body
	return d
}

func (d *delivery) apply(now mem.Now) {
	defer d.release()
	d.cursor.apply(&d.result, now)
}

func (d *delivery) release() {
	if d.body != nil {
		d.body.Release()
	}
	d.fetcher.consumed(d.cursor, len(d.result.Data))
	*d = delivery{run: d.run}
	deliveries.Put(d)
}
