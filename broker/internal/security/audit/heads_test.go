package audit

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// The keys here are the stored format of feature level 4, and must stay readable.
func TestHeadsContinueOnTheFirstOpenPage(t *testing.T) {
	h := nodetest.New(t)
	store, err := objstore.Open(objstore.Config{URL: "file:///store", FS: storage.NewMemFS(1)})
	h.Must(err)
	for seq := 1; seq < headsPerPage; seq++ {
		key := fmt.Sprintf("audit/ab000000000000000000000000000000/000000/%020d-%064x", seq, seq)
		h.Must(store.Put(t.Context(), key, strings.NewReader("")))
	}
	trail := newTrail(h)
	heads := NewHeads(HeadsConfig{Store: store, Cluster: wire.UUID{0xab}, Work: h.Work, Now: h.Now, Image: h.Coord.Image,
		IsController: func() bool { return true }})
	for _, key := range []string{"a", "b"} {
		h.Must(h.Submit(createKey(trail, key)))
		stored(h, trail)
		h.Advance(2 * headInterval) // an unchanged head is not written again
	}
	full, err := heads.list(0)
	h.Must(err)
	open, err := heads.list(1)
	h.Must(err)
	want := wire.AuditChain{Seq: 2, Hash: stored(h, trail)[1].Hash}
	if len(full) != headsPerPage || len(open) != 1 || open[0] != want {
		t.Fatalf("got %d heads and then %v, want %d and then %v", len(full), open, headsPerPage, want)
	}
}

// A stalledStore runs a function in place of each upload.
type stalledStore struct {
	objstore.Store
	during func()
}

func (s stalledStore) Put(context.Context, string, io.Reader) error {
	s.during()
	return nil
}

func TestHungUploadShowsInHealth(t *testing.T) {
	h := nodetest.New(t)
	store, err := objstore.Open(objstore.Config{URL: "file:///store", FS: storage.NewMemFS(1)})
	h.Must(err)
	var heads *Heads
	var report health.Report
	now := mem.Now{Mono: time.Hour}
	stall := func() {
		now.Mono += 3 * headInterval
		heads.Health(&report)
	}
	heads = NewHeads(HeadsConfig{Store: stalledStore{store, stall}, Work: h.Work, Now: func() mem.Now { return now },
		Image: h.Coord.Image, IsController: func() bool { return true }})
	trail := newTrail(h)
	h.Must(h.Submit(createKey(trail, "a")))
	stored(h, trail)
	h.Advance(headInterval)
	heads.Health(&report) // it has ended
	if got := report.Findings(); len(got) != 1 || got[0].Kind != "audit_head_failing" {
		t.Fatalf("got the findings %v, want one of audit_head_failing", got)
	}
}

func FuzzParseHead(f *testing.F) {
	f.Add(fmt.Sprintf("%020d-%064x", 7, 7))
	f.Fuzz(func(t *testing.T, name string) {
		if head, ok := parseHead(name); ok {
			if again, _ := parseHead(fmt.Sprintf("%020d-%s", head.Seq, head.Hash)); again != head || len(head.Hash) != 64 {
				t.Fatalf("%q is read as %v, and then as %v", name, head, again)
			}
		}
	})
}
