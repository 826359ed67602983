package coordinators

import (
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// scanBytes bounds the records that Await holds at once, apart from a larger first batch.
const scanBytes = 256 << 10

// Await reads what arrives in some partitions of delay topics, and responds when their coordinator should fetch it.
func (d *Delays) Await(req *brokerapi.AwaitDelaysRequest, reply func(wire.Message, error)) {
	deadline := d.node.Now().Mono + time.Duration(req.MaxWaitMillis)*time.Millisecond
	d.scanNext(d.coordinator.NewScan(req), deadline, reply)
}

func (d *Delays) scanNext(scan *delay.Scan, deadline time.Duration, reply func(wire.Message, error)) {
	wait := max(deadline-d.node.Now().Mono, 0)
	f := &dataplane.Fetch{Positions: scan.Positions, MinBytes: 1, MaxBytes: scanBytes, MaxWait: wait, ReadCommitted: true, Form: dataplane.Bytes}
	f.Done = func(err error) {
		more := false
		if err == nil {
			more, err = scan.Add(f.Results)
		}
		f.Release()
		if more && wait > 0 {
			d.scanNext(scan, deadline, reply)
		} else {
			reply(&scan.Response, err)
		}
	}
	d.data.Fetch(f)
}

// takeTimeout is for how long TakePostponed waits for a coordinator that does not respond.
const takeTimeout = 3 * time.Second

// TakePostponed calls done once the available coordinators have stored what batching has left in a delay topic.
func (d *Delays) TakePostponed(source *coord.Topic, done func()) {
	image := d.node.Image()
	target := image.Topic(source.Config.DelayTarget)
	if target == nil || image.Level() < feature.DelayCancellations { // from which version 0.6.0 batches
		done()
		return
	}
	done = sync.OnceFunc(done)
	cancel := d.node.After(takeTimeout, done)
	// A shard catches up before any cancellation, and this one has no keys.
	req := brokerapi.CancelInShardRequest{Topic: target.ID, FirstAttempt: true}
	d.coordinator.CancelKeys(req, func(brokerapi.CancelInShardResponse, error) {
		cancel()
		done()
	})
}
