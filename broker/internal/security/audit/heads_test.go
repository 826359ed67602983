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
	"github.com/teralog/teralog/broker/internal/base/objstore/s3test"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

var s3Servers = s3test.Servers{MinIO: testenv.MinIO, User: testenv.MinIOUser, Password: testenv.MinIOPassword}

// The keys here are the stored format of feature level 4, and must stay readable.
func TestHeadsContinueOnTheFirstOpenPage(t *testing.T) {
	h := nodetest.New(t)
	store, err := objstore.Open(objstore.Config{URL: "file:///store", FS: vfs.NewMemFS(1)})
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
	store, err := objstore.Open(objstore.Config{URL: "file:///store", FS: vfs.NewMemFS(1)})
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

// headsOn stores the heads 1, 2 and so on, each on the given page.
func headsOn(h *nodetest.Host, c objstore.Config, pages ...int) (_ *Heads, keys []string) {
	store, err := objstore.Open(c)
	h.Must(err)
	heads := NewHeads(HeadsConfig{Store: store, Work: h.Work, Now: h.Now, Image: h.Coord.Image, IsController: func() bool { return true }})
	for i, page := range pages {
		keys = append(keys, fmt.Sprintf("%s%020d-%064x", heads.prefix(page), i+1, i))
		h.Must(store.Put(heads.ctx, keys[i], strings.NewReader("x")))
	}
	return heads, keys
}

// lastHead reads the pages as a client does.
func lastHead(h *nodetest.Host, heads *Heads) (seq int64, err error) {
	for page, more := 0, true; more && err == nil; page++ {
		err = h.Wait(func(done func(error)) {
			heads.List(nil, page, func(all []wire.AuditChain, err error) {
				if more = len(all) > 0; more {
					seq = all[len(all)-1].Seq
				}
				done(err)
			})
		})
	}
	return seq, err
}

func TestBucketHidesNoHead(t *testing.T) {
	s3Servers.Each(t, func(t *testing.T, b *s3test.Bucket) {
		b.LockFor(1)
		h, c := nodetest.New(t), objstore.Config{URL: b.URL, Endpoint: b.Endpoint}
		heads, keys := headsOn(h, c, 1, 3, 3)
		h.Must(heads.Store.Delete(t.Context(), keys[2]))
		if seq, err := lastHead(h, heads); seq != 3 || err != nil {
			t.Errorf("the heads end at %d, %v; want 3", seq, err)
		}

		probe := func(heads *Heads) error {
			return h.Wait(func(done func(error)) {
				heads.List(nil, manageapi.HiddenHeadsProbe, func(_ []wire.AuditChain, err error) { done(err) })
			})
		}
		h.Must(probe(heads))
		b.Refuse("versions=", "AccessDenied")
		restarted, _ := headsOn(h, c)
		if seq, err := lastHead(h, restarted); seq != 2 || err != nil {
			t.Errorf("the current heads end at %d, %v; want 2", seq, err)
		}
		if err := probe(restarted); !strings.Contains(fmt.Sprint(err), "s3:ListBucketVersions") {
			t.Errorf("got %v, want the missing permission", err)
		}
		h.Must(restarted.findOpenPage())
	})
}

func TestMissingPagesHideNoLaterHead(t *testing.T) {
	h := nodetest.New(t)
	heads, _ := headsOn(h, objstore.Config{URL: "file:///store", FS: vfs.NewMemFS(1)}, 1, 4, 4)
	if seq, err := lastHead(h, heads); seq != 3 || err != nil {
		t.Errorf("the heads end at %d, %v; want 3", seq, err)
	}
}
