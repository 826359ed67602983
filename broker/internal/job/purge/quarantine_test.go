package purge

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestHealthNamesQuarantinedCopiesOfDeletedRecords(t *testing.T) {
	for _, c := range []struct {
		name          string
		trim          wire.Offset
		deleted, want bool
	}{
		{name: "trim below the copy", trim: 1},
		{name: "trim into the copy", trim: 2, want: true},
		{name: "topic deleted", deleted: true, want: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, p := trimmed(t)
			s, dir := newService(h, 0), p.Dir()
			warns := func() bool {
				h.Advance(62 * time.Second)
				r := health.Report{Now: h.Now()}
				s.Health(&r)
				return len(r.Findings()) == 1 && strings.Contains(r.Findings()[0].Cause, "/quarantine/")
			}
			h.Must(dir.QuarantineTail(p.View().Log, 1))
			s.Mark(p.ID(), c.trim, func() {})
			if c.deleted {
				h.Must(h.Submit(coord.DeleteTopic{ID: p.ID().Topic}))
			}
			if got := warns(); got != c.want {
				t.Fatalf("warning: got %t, want %t", got, c.want)
			}
			h.Must(h.FS.RemoveAll(dir.Path() + "/quarantine"))
			if warns() {
				t.Fatal("the warning outlasts the copy")
			}
		})
	}
}
