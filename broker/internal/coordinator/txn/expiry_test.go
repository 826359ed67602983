package txn

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestFullShardForgetsItsOldestFinishedIDs(t *testing.T) {
	testenv.Medium(t)
	r := newRig(t)
	count := 0
	next := func() Producer { // in shard 0
		for {
			count++
			if name := fmt.Sprint("id-", count); wire.ShardOf(name, 2) == 0 {
				return Producer{TxnID: name, ID: wire.NoProducer, Protocol: V2}
			}
		}
	}
	claimForAnHour := func() Producer {
		return ask(r, ok, func(done func(Producer, error)) { r.c.Init(next(), time.Hour, done) })
	}
	oldest, open, retrying := r.init(next(), ok), claimForAnHour(), claimForAnHour()
	r.add(open, ok, a)
	r.add(retrying, ok, a)
	r.end(retrying, true, ok)
	r.Advance(time.Second)
	for i := range MaxIDsPerShard - 3 {
		r.c.Init(next(), time.Minute, func(Producer, error) {}) // the limit below shows that all succeeded
		if i%512 == 0 {
			r.Settle()
		}
	}
	r.Advance(2 * evictInterval)
	r.init(next(), wire.CodeTxnLimit)
	healthtest.Want(t, r.c.Health, r.Now(), "near_limit")

	r.Advance(retryWindow)
	r.init(next(), ok)
	healthtest.Want(t, r.c.Health, r.Now())
	r.add(oldest, wire.CodeUnknownTxn, a)
	r.end(retrying, true, ok)
	r.end(open, true, ok)
}
