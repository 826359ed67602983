package state

import (
	"encoding/base64"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

func sample() State {
	return State{Next: 50, OrderedFrom: 8, SavedAt: 1_800_000_000_000, Runs: []Run{
		{First: 10, Length: 5, Deliveries: 1, Kind: Locked, Holder: Holder{1, 2}},
		{First: 15, Length: 1, Deliveries: 3, Kind: BackingOff, WaitMillis: 60_000},
		{First: 30, Length: 10},
		{First: 45, Length: 2, Deliveries: 1, Kind: Rejected},
	}, Parked: []ParkedKey{{Key: math.MaxUint64, From: 9, Records: 7}, {Key: 3, From: 41, Records: 1}}}
}

func TestDecode(t *testing.T) {
	s := sample()
	start, metadata := s.Encode()
	f := func(offset wire.Offset, metadata string, want State) {
		t.Helper()
		if got := Decode(offset, metadata); !reflect.DeepEqual(got, want) {
			t.Fatalf("Decode(%d, %q) = %+v, want %+v", offset, metadata, got, want)
		}
	}

	f(9, metadata, s)
	f(20, metadata, At(20)) // a tool has moved the offset and kept the metadata
	f(start, "", At(start))
	for n := len(prefix); n < len(metadata); n++ {
		f(start, metadata[:n], At(start))
	}
}

// Stored states must stay readable.
func TestFrozenEncoding(t *testing.T) {
	s := sample()
	const want = "teralog.share.1:CSkJgKDxwrE0AQEAAAAAAAAAAgAAAAAAAAAEAQQKAAAAGeDUAw4JAAUBCwL//////////wAHAwAAAAAAAAAgAQ"
	if _, got := s.Encode(); got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func TestClip(t *testing.T) {
	s := sample()
	start, metadata := s.Encode()
	f := func(end, wantStart, wantNext wire.Offset, wantUndelivered int64) {
		t.Helper()
		got := Decode(Clip(start, metadata, end))
		if got.Start() != wantStart || got.Next != wantNext || got.Undelivered() != wantUndelivered {
			t.Fatalf("clipped at %d: %+v, want offsets %d to %d with %d records", end, got, wantStart, wantNext, wantUndelivered)
		}
	}

	f(60, 9, 50, 24)
	f(35, 9, 35, 18)
	f(10, 9, 10, 7)
	f(5, 5, 5, 0)
	if offset, metadata := Clip(9, "a consumer's own", 5); offset != 5 || metadata != "a consumer's own" {
		t.Fatalf("an ordinary offset became %d, %q", offset, metadata)
	}
}

func TestLargestStateFits(t *testing.T) {
	s := State{Next: math.MaxInt64 - 1, OrderedFrom: math.MaxInt64 - 1, SavedAt: math.MaxInt64}
	for i := range uint64(MaxRecords) {
		s.Runs = append(s.Runs, Run{First: wire.Offset(i << 51), Length: 1, Deliveries: math.MaxInt16, Kind: Locked, Holder: Holder{i, i}})
	}
	for range MaxParked {
		s.Parked = append(s.Parked, ParkedKey{From: s.Next - 1, Records: 1 << 50})
	}
	if got := Decode(s.Encode()); !reflect.DeepEqual(got, s) {
		t.Fatalf("decoded %d runs and %d parked keys", len(got.Runs), len(got.Parked))
	}
}

func FuzzDecode(f *testing.F) {
	s := sample()
	_, metadata := s.Encode()
	b, _ := base64.RawStdEncoding.DecodeString(metadata[len(prefix):])
	f.Add(int64(9), b)
	f.Fuzz(func(t *testing.T, offset int64, b []byte) {
		s := Decode(wire.Offset(max(offset, 0)), prefix+base64.RawStdEncoding.EncodeToString(b))
		end := s.Start()
		for _, r := range s.Runs {
			if r.First < end || r.Length < 1 || r.First+wire.Offset(r.Length) > s.Next {
				t.Fatalf("the run %+v is outside %d to %d", r, end, s.Next)
			}
			end = r.First + wire.Offset(r.Length)
		}
		if again := Decode(s.Encode()); s.Next < math.MaxInt64 && !reflect.DeepEqual(again, s) {
			t.Fatalf("%+v became %+v", s, again)
		}
	})
}

func TestHolders(t *testing.T) {
	for _, count := range []int{0, 1, 9, 10, 500} {
		s := State{Next: 1 << 62, OrderedFrom: 1 << 61, SavedAt: 1 << 41, Parked: []ParkedKey{{Key: 1, Waiting: true}}}
		var want []Holder
		for i := range count {
			want = append(want, Holder{uint64(i), 7})
			s.Runs = append(s.Runs, Run{First: 1<<60 + 2*wire.Offset(i), Length: 1, Kind: Locked, Holder: want[i]})
		}
		_, metadata := s.Encode()
		if got := Holders(metadata); !slices.Equal(got, want) {
			t.Errorf("got %d holders, want %d", len(got), count)
		}
	}
	for _, bad := range []string{"", "other", prefix, prefix + "!"} {
		if got := Holders(bad); len(got) > 0 {
			t.Errorf("%q has the holders %v", bad, got)
		}
	}
}
