package purge

import (
	"fmt"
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

func TestLargeQuarantineIsReportedAndKept(t *testing.T) {
	h, p := trimmed(t)
	s, dir := newService(h, 0), p.Dir().Path()+"/quarantine"
	h.Must(p.Dir().QuarantineTail(p.View().Log, 1))
	for n := range largeQuarantineFolders {
		h.Must(h.FS.Mkdir(fmt.Sprintf("%s/%v-lost-1-2-%d", dir, p.ID(), n+100)))
	}
	h.Advance(62 * time.Second)
	r := health.Report{Now: h.Now()}
	s.Health(&r)
	kept, _ := h.FS.ReadDir(dir)
	bytes := s.workers.Get(p.Dir()).quarantineBytes()
	if found := r.Findings(); len(found) != 1 || found[0].Kind != "quarantine_large" || len(kept) <= largeQuarantineFolders || bytes == 0 {
		t.Fatalf("findings %v for %d bytes in %d folders", found, bytes, len(kept))
	}
}
