package tier

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/objstore/s3test"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestRewriteAnyObject(t *testing.T) {
	r := newTreeRig(t)
	batchAt := func(at wire.Offset) wire.Batch {
		var data wire.FileRange
		r.finish(func() (err error) { data, _, _, _, err = r.read(r.id, r.ptr, at, 600, 1); return err })
		defer data.Done()
		b := make(wire.Batch, data.Len)
		data.R.ReadAt(b, 0)
		return b
	}
	for _, at := range []wire.Offset{0, 31, 32, 30, 200, 599} { // in pages, and in the manifest itself
		var records wire.ErasedRecords
		b := batchAt(at)
		noError(t, b.Records(new(wire.Decoder), func(record *wire.Record) error {
			if record.Offset == at {
				records = append(records, b.Position(record))
			}
			return nil
		}))
		find := func(want bool) ref {
			t.Helper()
			object, err := (&referenceCheck{Tier: r.Tier, root: r.ptr.manifest}).find(at, "")
			noError(t, err)
			if found, _, err := r.findErased(object, records); found != want || err != nil {
				t.Fatalf("offset %d: found %v, %v", at, found, err)
			}
			return object
		}
		edit, err := r.rewriteObject(r.ptr, find(true), 0, records)
		noError(t, err)
		noError(t, edit(&r.ptr))
		r.sweeping.full = true
		r.advance()
		find(false)
	}
	stored, kept := 0, 0
	for range r.Store.List(r.ctx, "data/") {
		stored++
	}
	for at := wire.Offset(0); at < 600; at += 3 {
		kept += batchAt(at).Count()
	}
	if kept != 594 || stored != r.objects(r.ptr.manifest) {
		t.Errorf("%d records are left in %d objects", kept, stored)
	}
}

// onFiles returns a partition with the objects 0, 2 and 4.
func onFiles(t *testing.T) (*scenario, *vfs.MemFS) {
	h, fs := nodetest.New(t), vfs.NewMemFS(1)
	store, err := objstore.Open(objstore.Config{URL: "file:///tier", FS: fs})
	h.Must(err)
	s := newScenario(t, h, store, "")
	for range 3 {
		s.Must(s.do("segment", "2"))
		s.pass(10 * time.Second)
	}
	return s, fs
}

func (s *scenario) objectAt(at wire.Offset) ref {
	ptr, _ := lookup(s.Node.Image(), s.id)
	object, err := (&referenceCheck{Tier: s.tier, root: ptr.manifest}).find(at, "")
	s.Must(err)
	return object
}

// openPart adds a part like p with some records, as if the replica had checked it.
func (s *scenario) openPart(p erased.Part, offsets ...wire.Offset) erased.Part {
	var records wire.ErasedRecords
	for _, at := range offsets {
		b, err := s.Set.Replica(s.id).View().Log.Scan(at, at+1).Next()
		s.Must(err)
		s.Must(b.Records(new(wire.Decoder), func(r *wire.Record) error {
			if r.Offset == at {
				records = append(records, b.Position(r))
			}
			return nil
		}))
	}
	if s.tier.PurgeCharge == nil {
		s.tier.PurgeCharge = func(*storage.Dir, int64) time.Duration { return 0 }
	}
	p.Erasure, p.Partition, p.Topic = "e", s.id, "t"
	parts, image := erased.NewParts(p, records), s.Node.Image()
	x := erased.ProgressOf(image, parts[0])
	checked := x.ConfirmOps(erased.Replica(x.State, s.Node.ID()), erased.Confirmation{Stage: erased.Checked})
	s.Must(s.Submit(coord.Put{Ops: append(erased.AddOps(image, parts), checked...)}))
	return parts[0]
}

func (s *scenario) confirmed(p erased.Part) bool {
	return erased.ProgressOf(s.Node.Image(), p).Complete()
}

// wantConfirmed takes the beginnings of the subjects of the receipt's notes.
func (s *scenario) wantConfirmed(p erased.Part, subjects ...string) {
	s.t.Helper()
	s.pass(90 * time.Second)
	notes := erased.Notes(s.Node.Image(), p.Erasure)
	if !s.confirmed(p) || len(notes) != len(subjects) {
		s.t.Fatalf("the store has confirmed %+v with %+v", erased.ProgressOf(s.Node.Image(), p).Of(erased.Store), notes)
	}
	for i, note := range notes {
		if note.State != wire.ErasureRemains || !strings.HasPrefix(note.Subject, subjects[i]) {
			s.t.Errorf("the note is %+v, want one on %s", note, subjects[i])
		}
	}
}

func TestErasuresShareRewritesAtThePurgeRate(t *testing.T) {
	s, _ := onFiles(t)
	before := []ref{s.objectAt(0), s.objectAt(2), s.objectAt(4)}
	var charged int64
	s.tier.PurgeCharge = func(_ *storage.Dir, bytes int64) time.Duration {
		charged += bytes
		return 20 * time.Second
	}
	uploaded := s.tier.count.uploaded.Load()
	a, b := s.openPart(erased.Part{}, 0, 4), s.openPart(erased.Part{}, 5)
	s.pass(30 * time.Second)
	if s.objectAt(0) == before[0] || s.objectAt(4) != before[2] || charged < 2*before[0].bytes {
		t.Fatalf("after a charge of %d bytes, want only the first object rewritten", charged)
	}
	s.wantConfirmed(a)
	s.wantConfirmed(b)
	if got, want := s.tier.count.uploaded.Load()-uploaded, s.objectAt(0).bytes+s.objectAt(4).bytes; got != want || s.objectAt(2) != before[1] {
		t.Errorf("uploaded %d bytes, want the %d of two objects", got, want)
	}
}

func TestErasureEmptiesTheCacheAndThenCostsNothing(t *testing.T) {
	s, fs := onFiles(t)
	old, _ := lookup(s.Node.Image(), s.id)
	read := func(at wire.Offset) (err error) { // as on a broker whose metadata lags
		for range 5 {
			var data wire.FileRange
			if data, _, _, _, err = s.tier.read(s.id, old, at, at+1, 1); err == nil {
				data.Done()
				break
			}
			s.Settle()
		}
		return err
	}
	s.Must(read(4))
	p := s.openPart(erased.Part{}, 2)
	for i := 0; i < 400 && !s.confirmed(p); i++ {
		_ = read(2)
		s.tier.Changed(s.Node.ID(), s.Node.Image())
		s.Advance(pollEvery)
	}
	if err := read(2); !s.confirmed(p) || wire.CodeOf(err) != wire.CodeStorageError {
		t.Fatalf("a read of the replaced object: %v, want a retriable error", err)
	}
	if live := s.tier.buffers.Stats().Live; live != 1 {
		t.Errorf("%d blocks are in memory, want only that of offset 4", live)
	}

	s.Must(s.Submit(coord.Put{Ops: erased.FinishOps(s.Node.Image(), p, nil)}))
	s.pass(10 * time.Second)
	fs.ResetCounts()
	s.pass(time.Minute)
	if a := s.tier.archivers[s.id]; len(s.tier.erasures.parts) > 0 || a.erasing != nil || !a.resting || fs.CountBytes(vfs.OpRead) > 2 { // the monitor's
		t.Errorf("a finished erasure causes work: %d bytes read", fs.CountBytes(vfs.OpRead))
	}
}

func TestErasureDeletesOrphans(t *testing.T) {
	s, _ := onFiles(t)
	s.Must(s.do("write", "1"))
	p := s.openPart(erased.Part{}, 6) // in no object of the tree
	orphan := func(epoch wire.Epoch) {
		ptr, _ := lookup(s.Node.Image(), s.id)
		key := s.tier.newKey(s.id, objectName{6, ptr.generation + 1, epoch}, ".log")
		s.Must(s.store.Put(t.Context(), key, bytes.NewReader([]byte("records"))))
	}
	deposed := s.tier.archivers[s.id].epoch
	s.Must(s.do("elect", ""))
	orphan(deposed + 1) // its commit has an unknown outcome
	s.pass(40 * time.Second)
	orphan(deposed) // it arrives late
	if s.confirmed(p) {
		t.Error("confirmed while the last leader's upload was in flight")
	}
	s.wantConfirmed(p)
	if got := fmt.Sprint(s.objects("data/")); got != "[0 2 4]" {
		t.Errorf("the store has the objects %s", got)
	}
}

func TestErasureAndRewind(t *testing.T) {
	s, _ := onFiles(t)
	stale, err := s.prepareRewind(3) // copies offset 2 to a new object
	s.Must(err)
	p := s.openPart(erased.Part{}, 2)
	s.wantConfirmed(p, "quarantine/t/")
	link := coord.Op{Table: "test", Key: "link"}
	s.Want(wire.CodeConflict, s.Submit(coord.MirrorTopic{ID: s.id.Topic, Rewind: []wire.Offset{3}, If: []coord.Op{stale}, Link: link}))
	s.Must(s.do("rewind", "3"))
	s.pass(10 * time.Second)
	if got := fmt.Sprint(s.objects("data/")); got != "[0 2]" || s.objectAt(2).bytes != wire.HeaderSize {
		t.Errorf("the store has the objects %s, and %+v", got, s.objectAt(2))
	}
}

func TestErasurePurgesTrimmedRecords(t *testing.T) {
	s, _ := onFiles(t)
	s.Must(s.do("trim", "3"))
	s.wantConfirmed(s.openPart(erased.Part{PurgeTo: 3}))
	if got := fmt.Sprint(s.objects("data/")); got != "[3 4]" {
		t.Errorf("the store has the objects %s", got)
	}
}

func TestErasureDeletesOrNamesOldVersions(t *testing.T) {
	s3Servers.Each(t, func(t *testing.T, b *s3test.Bucket) {
		s := onBucket(t, b)
		s.tier.PurgeInterval = 0
		s.wantConfirmed(s.openPart(erased.Part{}, 2))
		s.wantKept("[0 2 4]")
		b.Hold(s.objectAt(4).key)
		s.wantConfirmed(s.openPart(erased.Part{}, 4), "old versions under data/")
		s.wantKept("[0 2 4 4]")
	})
}
