package inject

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
)

func TestStoredStateIsInForceAfterARestart(t *testing.T) {
	f := func(stored string, wantTime int64) {
		t.Helper()
		h := nodetest.New(t)
		h.Must(h.Submit(coord.Put{Ops: []coord.Op{{Table: table, Key: key, Value: []byte(stored)}}}))
		h.Restart(h.FS.Crash(0))
		s := New(nil, h.Node, nil)
		defer s.Close()
		if got := s.DelayTime(1000); got != wantTime {
			t.Errorf("with the state %s the delay clock shows %d, want %d", stored, got, wantTime)
		}
	}

	f(`{"Steps":[{"At":1,"Ahead":500}]}`, 1500)
	f(`{"Steps":[{"At":1,"Ahead":500}],"Faults":1}`, 1000) // no part of an unreadable state counts
}
