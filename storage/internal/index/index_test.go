package index

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// The test segment has batches of one offset each, and an entry for every fourth.
const (
	testBase     = 1000
	batchBytes   = wire.HeaderSize
	testInterval = 4 * batchBytes
)

var testID = wire.PartitionID{Topic: 4242, Partition: 3}

// extend adds batches to x until it has n. Batch i is appended at time 10*i.
func extend(x Index, n int) Index {
	for at := x.End(); at < testBase+wire.Offset(n); at++ {
		x.Add(testBase, wire.EmptyBatch(testID, at, at+1, 0, 10*int64(at-testBase)), testInterval)
	}
	return x
}

type memFile []byte

func (f memFile) Name() string         { return "index" }
func (f memFile) Size() (int64, error) { return int64(len(f)), nil }

func (f memFile) ReadAt(p []byte, off int64) (int, error) { return bytes.NewReader(f).ReadAt(p, off) }

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	*f = append((*f)[:off], p...)
	return len(p), nil
}

// seal returns the files of x, all of whose entries are pending.
func seal(x *Index) (files [2]memFile) {
	for _, k := range Kinds {
		x.Pending().Write(&files[k], k, x.Trailer(k, testID, testBase), mem.NewPool("test"))
	}
	return files
}

// TestSearch expects the same results from files and memory, and from a copy whose
// original has moved on.
func TestSearch(t *testing.T) {
	const n = 4*PageEntries + 40
	x := extend(New(testBase), n)
	snapshot, files := x, seal(&x)
	x.MarkPagesWritten(0)
	x = extend(x, 2*n)
	if x.Written() != PageEntries {
		t.Fatalf("%d entries are written", x.Written())
	}
	for _, entries := range []Entries{snapshot.Entries(nil, nil), x.Entries(files[Offsets], files[Times])} {
		for i := range uint32(n) {
			want := Entry{Rel: i / 4 * 4, Pos: i / 4 * testInterval}
			for _, q := range []Query{
				{Rel: i, Pos: math.MaxUint32},
				{Rel: math.MaxUint32, Pos: i * batchBytes},
				{ByTime: true, Clock: AppendTime, Time: 10 * int64(i)},
			} {
				if got, ok := entries.Search(q); !ok || got != want {
					t.Fatalf("%+v: got %+v, want %+v", q, got, want)
				}
			}
		}
	}
}

func TestTrailers(t *testing.T) {
	x := extend(New(testBase), 50)
	var trailers [2]Trailer
	for i, f := range seal(&x) {
		k := Kinds[i]
		var err error
		if trailers[k], err = k.ReadTrailer(f, testID, testBase); err != nil {
			t.Fatal(err)
		}
		if _, err := k.ReadTrailer(f, testID, testBase+1); !errors.Is(err, wire.ErrCorrupt) {
			t.Errorf("another segment's file: %v", err)
		}
		for at := range f {
			f[at] ^= 1
			if _, err := k.ReadTrailer(f, testID, testBase); err == nil && x.Matches(k, f[:len(f)-TrailerSize]) {
				t.Errorf("%s: damage at byte %d is not detected", k.Suffix(), at)
			}
			f[at] ^= 1
		}
	}
	got, ok := FromTrailers(trailers[Offsets], trailers[Times])
	if !ok || !bytes.Equal(got.Trailer(Times, testID, testBase), x.Trailer(Times, testID, testBase)) {
		t.Errorf("restored %+v, %v", got, ok)
	}
	trailers[Times].End++
	if _, ok := FromTrailers(trailers[Offsets], trailers[Times]); ok {
		t.Error("trailers that disagree were accepted")
	}
}

// TestPrefix expects a truncated index to equal one that never grew further.
func TestPrefix(t *testing.T) {
	x := extend(New(testBase), 20)
	all := x.Entries(nil, nil)
	for n := 1; n <= 20; n++ {
		prefix, ok := x.Prefix(&all, testBase, uint32(n-1))
		got, want := extend(prefix, n), extend(New(testBase), n)
		got.TakeRecent()
		want.TakeRecent()
		if !ok || !reflect.DeepEqual(got, want) {
			t.Fatalf("%d batches: got %+v, want %+v", n, got, want)
		}
	}
}

func TestFindRecent(t *testing.T) {
	x := extend(New(testBase), 3*RecentBatches)
	f := func(from, bound wire.Offset, maxBytes, wantBatches int64, wantOK bool) {
		t.Helper()
		run, ok := x.FindRecent(nil, testBase, testBase+from, testBase+bound, maxBytes)
		if ok != wantOK || run.Len != wantBatches*batchBytes || run.Len > 0 && run.Off != int64(from)*batchBytes {
			t.Errorf("got %+v, %v", run, ok)
		}
	}

	f(RecentBatches-1, 700, 1, 0, false)
	f(RecentBatches, 700, 1, 1, true)    // the first batch ignores maxBytes
	f(510, 700, 5*batchBytes+1, 5, true) // across both halves
	f(510, 513, 1<<20, 3, true)
	x.SkipTo(x.Size()+1, x.End()+1)
	f(510, 513, 1<<20, 0, false) // a run must not cross damage
}
