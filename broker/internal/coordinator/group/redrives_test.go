package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestProgressOfRedrivesDoesNotExpire(t *testing.T) {
	r := newRig(t, 1)
	r.orders.Name = "_dlq.g"
	for _, name := range []string{"_dlq.g", "_dlq.other"} {
		r.commit(wire.GroupMember{Group: name}, at(0, 5)).ok()
	}
	r.Advance(10 * time.Minute)
	equal(t, "expired groups", fmt.Sprint(r.expired), "[_dlq.other]")
}
