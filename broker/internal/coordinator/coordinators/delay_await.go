package coordinators

import (
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/internal/api/brokerapi"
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
