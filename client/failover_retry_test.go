package client_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// The leader dies at each stage of pipelined and conditional writes: before its
// followers have them, before it learns that they do, and before
// its responses arrive.
func TestRetriesAcrossFailover(t *testing.T) {
	const hop = 10 * time.Millisecond
	for _, hops := range []time.Duration{1, 2, 3} {
		for _, conditional := range []bool{false, true} {
			withTxnRig(t, 3, func(r txnRig) {
				r.is(errorOf(r.p.Produce(r.ctx, outRecord(0, "0"))))
				r.is(errorOf(r.p.ProduceAt(r.ctx, 1, outRecord(0, "1"))))
				leader := int(r.Broker(1).Image().Topic("out").States[0].Leader)
				r.Net.SetDelay(hop)
				killed := make(chan struct{})
				time.AfterFunc(hops*hop+hop/2, func() {
					r.Kill(leader)
					close(killed)
				})
				for offset := wire.Offset(2); offset < 7; offset++ {
					check := func(ack client.Ack, err error) {
						if err != nil || ack.Offset != offset {
							r.Errorf("killed after %d hops: offset %d, %v; want %d", hops, ack.Offset, err, offset)
						}
					}
					if record := outRecord(0, fmt.Sprint(offset)); conditional {
						check(r.p.ProduceAt(r.ctx, offset, record))
					} else {
						r.is(r.p.ProduceAsync(r.ctx, record, check))
						time.Sleep(hop / 5)
					}
				}
				r.is(r.p.Flush(r.ctx))
				<-killed
				r.sees(false, "0 1 2 3 4 5 6")
			})
		}
	}
}
