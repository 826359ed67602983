package statefile

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

var testFile = Format{"TLxx", 1, 64 << 10}

func TestEnvelope(t *testing.T) {
	b := testFile.Encode([]byte("body"))
	if got, err := testFile.Decode(b); string(got) != "body" || err != nil {
		t.Fatalf("decode: %q, %v", got, err)
	}
	f := func(b []byte, want error) {
		t.Helper()
		if got, err := testFile.Decode(b); !errors.Is(err, want) || got != nil {
			t.Fatalf("decode(%x) = %q, %v; want %v", b, got, err, want)
		}
	}
	for n := range b {
		f(b[:n], wire.ErrCorrupt) // cut at every byte
	}
	for i := range 8 * len(b) {
		flipped := slices.Clone(b)
		flipped[i/8] ^= 1 << (i % 8)
		f(flipped, wire.ErrCorrupt) // every bit
	}
	f(append(slices.Clone(b), 0), wire.ErrCorrupt)
	f(make([]byte, len(b)), wire.ErrCorrupt)
	f(Format{magic: "TLyy", version: 1}.Encode([]byte("body")), wire.ErrCorrupt)
	f(Format{magic: "TLxx", version: 2}.Encode([]byte("body")), ErrNewer)
}

func TestManifest(t *testing.T) {
	f := func(m Manifest, ok bool) {
		t.Helper()
		got, err := DecodeManifest(m.Encode())
		if ok != (err == nil) || ok && got != m {
			t.Fatalf("decode(encode(%+v)) = %+v, %v", m, got, err)
		}
	}
	id := wire.PartitionID{Topic: 5000, Partition: 3}
	f(Manifest{"orders", id, 1_700_000_000_000}, true)
	f(Manifest{"__metadata", wire.PartitionID{Topic: wire.MetadataTopic}, 0}, true)
	f(Manifest{"", id, 0}, false)
	f(Manifest{"../x", id, 0}, false)
	f(Manifest{"orders", wire.PartitionID{Topic: 0}, 0}, false)
	f(Manifest{"orders", wire.PartitionID{Topic: 5000, Partition: -1}, 0}, false)

	b := Manifest{"orders", id, 1}.Encode()
	for n := range b {
		if _, err := DecodeManifest(b[:n]); !errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("manifest of %d bytes: %v", n, err)
		}
	}
	if _, err := DecodeManifest(append(b, 0)); !errors.Is(err, wire.ErrCorrupt) {
		t.Fatalf("manifest with a byte too many: %v", err)
	}
}

func somePoint(topic wire.TopicID, partition int32) Point {
	n := int64(topic) + int64(partition)
	return Point{ID: wire.PartitionID{Topic: topic, Partition: partition}, Start: 1, Offset: wire.Offset(n), SegmentBase: 2,
		Position: 3, Committed: 4, GreatestTime: -5, AppendTime: 6, IndexCount: 7, TimeCount: 8, IndexCRC: 9, TimeCRC: 10, Snapshot: -1}
}

func TestPoints(t *testing.T) {
	points := map[wire.PartitionID]Point{}
	for _, p := range []Point{somePoint(2000, 0), somePoint(1000, 7), somePoint(1000, 0), somePoint(1<<62, 0)} {
		points[p.ID] = p
	}
	b := EncodePoints(points)
	if len(b) != len(points)*PointSize {
		t.Fatalf("%d points take %d bytes", len(points), len(b))
	}
	got, err := DecodePoints(b)
	if err != nil || !maps.Equal(got, points) {
		t.Fatalf("decode: %v, %v", got, err)
	}
	if string(EncodePoints(got)) != string(b) {
		t.Fatal("the same points gave other bytes")
	}
	f := func(what string, change func(p *Point)) {
		t.Helper()
		p := somePoint(1000, 0)
		change(&p)
		if _, err := DecodePoints(p.append(nil)); !errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("%s: %v", what, err)
		}
	}
	f("start above the end", func(p *Point) { p.Start = p.Offset + 1 })
	f("start below 0", func(p *Point) { p.Start = -1 })
	f("segment above the end", func(p *Point) { p.SegmentBase = p.Offset + 1 })
	f("position below 0", func(p *Point) { p.Position = -1 })
	f("committed below 0", func(p *Point) { p.Committed = -1 })
	f("snapshot above the end", func(p *Point) { p.Snapshot = p.Offset + 1 })
	f("topic 0", func(p *Point) { p.ID.Topic = 0 })

	twice := somePoint(1000, 0).append(somePoint(1000, 0).append(nil))
	if _, err := DecodePoints(twice); !errors.Is(err, wire.ErrCorrupt) {
		t.Fatalf("a partition twice: %v", err)
	}
	for n := range PointSize - 1 {
		if _, err := DecodePoints(b[:n+1]); !errors.Is(err, wire.ErrCorrupt) {
			t.Fatalf("points of %d bytes: %v", n+1, err)
		}
	}
}

func TestCleanStop(t *testing.T) {
	c := CleanStop{Start: 9, Ends: map[wire.PartitionID]CleanEnd{}}
	for i := range int32(3) {
		p := somePoint(1000, i)
		c.Ends[p.ID] = CleanEnd{Point: p, Position: int64(i) - 1, HeaderCRC: uint32(i)}
	}
	got, err := DecodeCleanStop(c.Encode())
	if err != nil || got.Start != 9 || !maps.Equal(got.Ends, c.Ends) {
		t.Fatalf("decode: %+v, %v", got, err)
	}
	b := c.Encode()
	for n := range b {
		if n < 8 || (n-8)%endSize != 0 {
			if _, err := DecodeCleanStop(b[:n]); !errors.Is(err, wire.ErrCorrupt) {
				t.Fatalf("clean stop of %d bytes: %v", n, err)
			}
		}
	}
}

func TestShutdown(t *testing.T) {
	f := func(m Markers, boot string, want Shutdown) {
		t.Helper()
		if got := m.Shutdown(boot); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	run, stop := &Running{Start: 2, Boot: "a"}, &CleanStop{Start: 2}

	f(Markers{run, stop, false}, "b", Shutdown{Clean: true})
	f(Markers{run, nil, false}, "a", Shutdown{SameBoot: true, Warm: true}) // the process crashed
	f(Markers{run, nil, false}, "b", Shutdown{})                           // the machine did
	f(Markers{run, nil, false}, "", Shutdown{Warm: true})                  // either
	f(Markers{run, &CleanStop{Start: 1}, false}, "b", Shutdown{})          // an old marker came back
	f(Markers{nil, stop, false}, "a", Shutdown{})
	f(Markers{run, stop, true}, "a", Shutdown{Warm: true})
	f(Markers{&Running{2, true, "a", false}, nil, false}, "a", Shutdown{Warm: true}) // a crash during recovery

	caches := func(last, current string, want Shutdown) {
		t.Helper()
		f(Markers{Running: &Running{Start: 2, Boot: last}}, current, want)
	}
	caches(WithCache("a", "1"), WithCache("a", "1"), Shutdown{SameBoot: true, Warm: true})
	caches(WithCache("a", "1"), WithCache("a", "2"), Shutdown{Warm: true}) // mounted again
	caches(WithCache("a", "1"), WithCache("b", "1"), Shutdown{})
	caches(WithCache("", "1"), WithCache("", "1"), Shutdown{Warm: true})
	caches(WithCache("a", UnknownCache), WithCache("a", UnknownCache), Shutdown{Warm: true})
	caches("a", WithCache("a", "1"), Shutdown{SameBoot: true, Warm: true}) // an upgrade after a crash
}
