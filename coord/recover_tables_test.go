package coord

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestRecoveriesForgetDeletedTopics(t *testing.T) {
	f := func(trash string, purge func(*scene)) {
		t.Helper()
		s := replicated(t, "trash.period="+trash)
		s.do(create("kept", 1))
		for range 2 {
			d := s.Image.edit()
			d.version++
			d.noteRecovery(nil)
			d.setItem(Op{Table: baselineTable, Key: p0.String(), Value: make([]byte, 8)})
			s.Image = &d.Image
		}
		s.do(DeleteTopic{ID: p0.Topic})
		purge(s)
		left := slices.AppendSeq(slices.Collect(s.Items(recoveredTopicsTable, "")), s.Items(baselineTable, ""))
		if len(left) != 2 || !s.MissedRecovery(wire.NoNode)(s.Topic("kept").partitionID(0)) {
			t.Errorf("got %v, want an item of each recovery for the other topic", left)
		}
	}

	f("none", func(*scene) {})
	f("1h", func(s *scene) { s.do(PurgeTopic{Name: "t"}) })
	f("1h", func(s *scene) { s.pass(2 * time.Hour) })
}
