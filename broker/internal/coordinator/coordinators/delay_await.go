package coordinators

import (
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// scanBytes bounds the records that Await holds at once, apart from a larger first batch.
const scanBytes = 256 << 10

// Await reads what arrives in some partitions of delay topics, and responds when their coordinator should fetch it.
func (d *Delays) Await(req *peer.AwaitDelaysRequest, reply func(wire.Message, error)) {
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

const (
	// takeTimeout outlasts a failover. The deletion of a delay topic whose replicas are all down takes this long.
	takeTimeout = 5 * time.Second
	takePause   = 100 * time.Millisecond
)

// TakeAll calls done once the coordinators have stored the records that the delay topics of a target hold now.
// It gives up on records that cannot be taken, and after takeTimeout.
func (d *Delays) TakeAll(target *coord.Topic, done func()) {
	deadline := d.node.Now().Mono + takeTimeout
	done = sync.OnceFunc(done)
	cancel := d.node.After(takeTimeout, done)
	var attempt func()
	attempt = func() {
		// A shard catches up before any cancellation, and this one has no keys. Each attempt needs a new session, or it gets the last response again.
		req := peer.CancelInShardRequest{Session: wire.DelaySession{ID: d.newID()}, Topic: target.ID, FirstAttempt: true}
		d.coordinator.CancelKeys(req, func(resp peer.CancelInShardResponse, err error) {
			if (resp.More || wire.CodeOf(err).Retriable()) && d.node.Now().Mono < deadline {
				d.node.After(takePause, attempt)
				return
			}
			cancel()
			done()
		})
	}
	attempt()
}

// Feeds reports whether a delay topic has that target. It may lag behind the metadata.
func (d *Delays) Feeds(target wire.TopicID) bool {
	routes := d.topics.Routes(d.coordinator.Shard(wire.PartitionID{Topic: target}))
	return slices.ContainsFunc(routes, func(r delay.Route) bool { return r.Target == target })
}
