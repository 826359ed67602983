package cut

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var fullPart = record{
	Kind: pendingKind, Topic: 1 << 63, Name: "orders", Volatile: true, Sealed: true, Staged: true, Partition: 3, Shard: 4, Lineage: -5,
	Ends:      []End{{1, 2, 3, 4, true, false}},
	Offsets:   []wire.GroupOffset{{ID: wire.PartitionID{Topic: 1 << 63, Partition: 7}, Offset: -1, Metadata: "\xff"}},
	Spans:     []delay.Span{{Page: 8, Position: 9, Count: 10, Denied: true}},
	Releasing: []delay.Span{{Page: 8, Count: 1}},
	Untaken:   []wire.MovedDelay{{Due: 11, Serial: 12, Body: []byte("body"), User: "shop", Via: "later"}},
}

// The bytes are those that level 5 writes.
func TestPartEncoding(t *testing.T) {
	f := func(want Part, frozen string) {
		t.Helper()
		h := want.header()
		h.Topic = 1 << 63
		h.Encoded = Encode(want)
		h.Hash = HashOf(h.Encoded)
		if got, err := ParsePart(h.Encoded); err != nil || !reflect.DeepEqual(got, want) || hex.EncodeToString(h.Encoded) != frozen {
			t.Errorf("got %+v, %v from %x; want %+v from %s", got, err, h.Encoded, want, frozen)
		}
	}
	f(&TopicPart{Name: "orders", Partitions: 3, Lineage: -5, Routes: 4, Volatile: true, Sealed: true, Undrainable: true}, "00ffffffffffffffffff01066f72646572730100010000010608090000000000")
	f(&TopicPart{Hidden: true, Routed: true}, "00ffffffffffffffffff01000001000100000000000000000000")
	f(&EndsPart{Ends: fullPart.Ends}, "02ffffffffffffffffff01000000000000000000000202040608010000000000")
	f(&GroupPart{Group: "g", Offsets: fullPart.Offsets}, "04ffffffffffffffffff01016700000000000000000000020e0101ff000000")
	f(&PendingPart{Partition: 3, Shard: 4, Lineage: -5, Staged: true, Spans: fullPart.Spans, Releasing: []delay.Span{{Page: 8, Count: 1, Holes: "\x20\x00\xff"}}}, "06ffffffffffffffffff01000000000001000608090000021012140102100002000000032000ff000000")
	f(&UntakenPart{Partition: 3, Records: fullPart.Untaken}, "08ffffffffffffffffff01000000000000000600000000000002161804626f64790473686f70056c61746572")
	keys := []wire.CancelledKey{{Key: []byte("k"), Time: -13}}
	f(&CancelPart{Keeper: 4, Request: peer.CancelInShardRequest{Keys: keys, Via: "later", Partition: 3, Below: 14, Grown: true}}, "08ffffffffffffffffff01056c6174657200000000000006080000000000001c0102016b19")
}

func TestMalformedParts(t *testing.T) {
	whole := fullPart.encode()
	for n := range whole {
		if _, err := ParsePart(whole[:n]); err == nil {
			t.Errorf("the first %d bytes pass for a part", n)
		}
	}
	for _, r := range []record{{Partition: -1}, {Kind: untakenKind + 1}} {
		if _, err := ParsePart(r.encode()); err == nil {
			t.Errorf("%+v is accepted", r)
		}
	}
}

func TestActivationOfLevel5IsAPendingPart(t *testing.T) {
	p, err := ParsePart((&record{Spans: fullPart.Spans}).encode())
	if pending, ok := p.(*PendingPart); !ok || !slices.Equal(pending.Spans, fullPart.Spans) {
		t.Errorf("got %+v, %v", p, err)
	}
}

func TestOnlyChangedPartsTravel(t *testing.T) {
	part := func(n int32) []byte { return Encode(&PendingPart{Partition: n}) }
	same, gone := HashOf(part(1)), HashOf(part(2))
	req := Request{Have: append(gone[:], same[:]...)}
	kept, changed := req.compare([][]byte{part(1), part(3)})
	if len(changed) != 1 || !slices.Equal(changed[0], part(3)) || string(kept) != "\x00\x01" {
		t.Errorf("got %x and kept %v; want %x and [0 1]", changed, kept, part(3))
	}
	s := newFakeSource(t)
	large := &GroupPart{Topic: s.create("orders", 1, 1), Offsets: []wire.GroupOffset{{Metadata: strings.Repeat("m", MaxBytes)}}}
	if _, err := s.drive(NewRequest(Actions, Request{Topics: ids{large.Topic}}), findings{}, slices.Repeat([]Part{large}, maxPagedBytes/MaxBytes)); !errors.Is(err, wire.CodeTooLarge) {
		t.Errorf("a large cut: got %v, want %v", err, wire.CodeTooLarge)
	}
}

func TestCancellationsFollowWhatOlderVersionsRead(t *testing.T) {
	r := fullPart
	r.Releasing = []delay.Span{{Page: 8, Count: 1, Holes: "\x20\x00\xff"}}
	r.Cancelled, r.Below, r.Grown = []wire.CancelledKey{{Key: []byte("k"), Time: -13}}, 14, true
	if !bytes.HasPrefix(r.encode(), fullPart.encode()) {
		t.Fatalf("%x does not begin with %x", r.encode(), fullPart.encode())
	}
}
