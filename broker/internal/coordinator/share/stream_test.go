package share

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire/peer"
)

// Saves in flight carry a table until one of them is confirmed, whichever tables lie between.
func TestTableIsLeftOutOnlyOnceItIsStored(t *testing.T) {
	s := new(stream)
	park := func(key uint64) {
		st := state.State{Next: 5, Parked: []state.ParkedKey{{Key: key, Waiting: true}}}
		s.q = queue.Restore(st, queue.Rules{ByKey: true, Strict: true, MaxRecords: 10, MaxParked: 10}, mem.Now{})
		s.q.Succeed(s.saves.sent)
	}
	send := func(wantTable bool) peer.ShareState {
		t.Helper()
		st := s.snapshot(mem.Now{})
		if _, table := state.Split(st.Metadata); (table != "") != wantTable {
			t.Fatalf("save %d has the table %q", st.Sequence, table)
		}
		return st
	}

	park(1)
	first, second := send(true), send(true)
	s.saves.confirm(first, 0)
	send(false)
	park(2)
	other := send(true)
	park(1)
	s.saves.confirm(second, 0)
	send(true)
	s.saves.confirm(other, 0)
	s.saves.confirm(send(true), 0)
	send(false)
}
