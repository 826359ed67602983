package state

import (
	"encoding/base64"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func extendedSample() State {
	s := sample()
	s.Clock, s.Cleared, s.Fences = 7000, 3, []Fence{{3, 4}, {6, 40}}
	s.Runs[3].Key, s.Runs[3].Reason = 11, "no such card"
	s.Parked = []ParkedKey{
		{Key: 1, From: 9, End: 21, Exact: true, Records: 2, Deliveries: 4, Due: 9000},
		{Key: 2, Waiting: true, Origin: 2, LetterAt: 70},
		{Key: 3, From: 42, End: 44, Records: 1, Waiting: true, Noticed: true, Origin: 41, LetterAt: 72},
	}
	return s
}

func TestExtension(t *testing.T) {
	s := extendedSample()
	start, metadata := s.Encode()
	if got := Decode(9, metadata); !reflect.DeepEqual(got, s) {
		t.Fatalf("got %+v, want %+v", got, s)
	}
	head, table := Split(metadata)
	if want := NewTable(s.Parked); head+table != metadata || table != want.Text || TableOf(head) != want.sum {
		t.Fatalf("%q was split into %q and %q", metadata, head, table)
	}
	for _, other := range []string{"", table[:len(table)-1], NewTable(s.Parked[:1]).Text} {
		if got := Decode(start, head+other); !reflect.DeepEqual(got, At(start)) {
			t.Fatalf("with the table %q: %+v", other, got)
		}
	}
	if own := "a.b.c.d."; TableOf(own) != "" {
		t.Fatalf("%q has a table", own)
	}
}

func TestChangesOverrideTheTable(t *testing.T) {
	want := extendedSample()
	table := NewTable([]ParkedKey{{Key: 1, From: 3, Records: 9}, {Key: 8, From: 1, Records: 1}, want.Parked[2]})
	changes := want
	changes.Parked = want.Parked[:2]
	if got := Decode(9, changes.EncodeHead(9, table, []uint64{8})+table.Text); !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

func TestClipKeepsKeysWaiting(t *testing.T) {
	s := extendedSample()
	start, metadata := s.Encode()
	for end := range wire.Offset(50) {
		got := Decode(Clip(start, metadata, end))
		waiting := slices.DeleteFunc(got.Parked, func(p ParkedKey) bool { return !p.Waiting })
		if got.Next != end || len(waiting) != 2 || waiting[1].Empty() != (end <= 42) || got.Cleared != 0 {
			t.Fatalf("clipped at %d: %+v", end, got)
		}
	}
}

func FuzzDecodeExtension(f *testing.F) {
	s := extendedSample()
	start, metadata := s.Encode()
	sections := strings.Split(metadata[len(prefix):], separator)
	f.Add(newDecoder(sections[1]).rest, newDecoder(sections[3]).rest)
	f.Fuzz(func(t *testing.T, extension, table []byte) {
		encode := base64.RawStdEncoding.EncodeToString
		got := Decode(start, prefix+strings.Join([]string{sections[0], encode(extension), sumOf(encode(table)), encode(table)}, separator))
		for _, p := range got.Parked {
			if p.From >= got.Next || p.End > got.Next || p.Origin > got.Next {
				t.Fatalf("%+v lies beyond %d", p, got.Next)
			}
		}
	})
}
