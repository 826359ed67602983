package indexer

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage/vfs"
)

func start(h *nodetest.Host) *Indexer {
	return New(Config{Set: h.Set, Dirs: h.Dirs, Work: h.Work, Now: h.Now, Image: h.Coord.Image})
}

func filled(h *nodetest.Host, name string) *repl.Partition {
	p := h.Create(name, "index.keys=on", "segment.bytes=4096", "max.batch.bytes=4096")
	for i := range 10 {
		h.Append(p, fmt.Sprint(i, "=", strings.Repeat("v", 1000)))
	}
	return p
}

func wantIndexed(t *testing.T, p *repl.Partition, spec keyindex.Spec) {
	t.Helper()
	if _, left := p.View().Log.KeyIndexBytes(spec); left != 0 {
		t.Fatalf("%d bytes of %s lack an index of %+v", left, p.Topic(), spec)
	}
}

func TestIndexFollowsTheSettings(t *testing.T) {
	h := nodetest.New(t)
	p := filled(h, "t")
	start(h)
	h.Advance(2 * time.Second)
	wantIndexed(t, p, keyindex.Spec{Keys: true})
	h.Must(h.Submit(coord.AlterTopic{ID: p.ID().Topic, Set: nodetest.Settings("index.headers=b, a,b")}))
	h.Advance(2 * time.Second)
	wantIndexed(t, p, keyindex.Spec{Keys: true, Headers: "a,b"})

	h.Must(h.Submit(coord.AlterTopic{ID: p.ID().Topic, Unset: []string{"index.keys", "index.headers"}}))
	h.Restart(h.FS.Clone())
	start(h)
	h.Advance(2 * time.Second)
	if h.Stored("TLk1") {
		t.Fatal("an index that was turned off before a restart is still stored")
	}
}

func TestFailureIsReportedAndHoldsUpNoOtherReplica(t *testing.T) {
	h := nodetest.New(t)
	bad, others := filled(h, "bad"), []*repl.Partition{filled(h, "b"), filled(h, "c")}
	h.FS.BeforeOp(func(op vfs.Op) error {
		if strings.Contains(op.Name, "/bad/") && strings.HasSuffix(op.Name, ".keys") {
			return syscall.EACCES
		}
		return nil
	})
	x := start(h)
	h.Advance(overdueAfter + retryAfter)
	healthtest.Want(t, x.Health, h.Now(), "index_behind")
	for _, p := range others {
		wantIndexed(t, p, keyindex.Spec{Keys: true})
	}
	h.FS.BeforeOp(nil)
	h.Advance(2 * retryAfter)
	healthtest.Want(t, x.Health, h.Now())
	wantIndexed(t, bad, keyindex.Spec{Keys: true})
}
