package fetchsession

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

func TestSessionRules(t *testing.T) {
	s := Session{Data: new(dataplane.Plane), Budget: mem.NewBudget(3)}
	byID := false
	f := func(id, epoch int32, want string, partitions ...int32) {
		t.Helper()
		req := &protocol.FetchRequest{SessionID: id, SessionEpoch: epoch, Topics: make([]protocol.FetchTopic[protocol.FetchPartition], 1)}
		for _, n := range partitions {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, protocol.FetchPartition{Partition: n})
		}
		due, code := s.Begin(req, byID)
		var order []int32
		for i, p := range due { // only the first gets records
			order = append(order, p.Number)
			s.Report(p, &protocol.FetchResult{Records: protocol.Spliced(max(1-i, 0))}, wire.PartitionID{}, false)
		}
		if got := fmt.Sprintf("code %d, session %d of %d: %v", code, s.End(), s.Budget.Used(), order); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	f(0, -1, "code 0, session 0 of 0: [0 1]", 0, 1)
	f(0, 0, "code 0, session 1 of 3: [0 1 2]", 0, 1, 2, 2)
	f(1, 1, "code 0, session 1 of 3: [1 2 0]", 0)
	f(1, 2, "code 0, session 1 of 3: [2 0 1]")
	f(1, 2, "code 71, session 1 of 3: []")
	f(2, 3, "code 70, session 1 of 3: []")
	byID = true
	f(1, 3, "code 106, session 1 of 3: []")
	byID = false
	f(1, 3, "code 70, session 0 of 0: []", 3) // over the budget
	f(0, 0, "code 0, session 0 of 0: [0 1 2 3]", 0, 1, 2, 3)
	f(0, 0, "code 0, session 3 of 1: [0]", 0)
	f(3, -1, "code 0, session 0 of 0: []")
}
