package txn

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/wire"
)

func TestHealthReportsStuckTransaction(t *testing.T) {
	r := newRig(t)
	r.down = 2
	r.add(r.claim(V2), ok, wire.PartitionID{Topic: 2000, Partition: 2})
	r.Advance(endPatience)
	healthtest.Want(t, r.c.Health, r.Now())
	r.Advance(2 * time.Minute)
	healthtest.Want(t, r.c.Health, r.Now(), "transaction_stuck")
	r.down = 0
	r.Advance(time.Minute)
	healthtest.Want(t, r.c.Health, r.Now())
}
