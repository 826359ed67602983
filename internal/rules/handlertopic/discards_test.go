package handlertopic

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

const letterTime = 1_800_000_000_000

func TestDiscards(t *testing.T) {
	var d Discards
	for _, offset := range []wire.Offset{5, 6, 4, 9} {
		d.Add("t", 1, offset, letterTime)
	}
	const frozen = "teralog.discards.1:ANDq0tYQAgiAwOKF42gGAAAACgACAA"
	if got := d.Encode(); got != frozen {
		t.Fatalf("got %s, want the stored format", got)
	}
	d, _ = DecodeDiscards(frozen)
	f := func(topic string, partition int32, offset wire.Offset, appended int64, want bool) {
		t.Helper()
		if possible, certain := d.Find(topic, partition, offset, appended); possible != want || certain != want {
			t.Errorf("possible %v, certain %v, want %v", possible, certain, want)
		}
	}
	f("t", 1, 4, letterTime, true)
	f("t", 1, 6, letterTime, true)
	f("t", 1, 7, letterTime, false)
	f("t", 1, 9, letterTime+1000, true)    // the record's leader had a fast clock
	f("t", 1, 9, letterTime+60_000, false) // the topic was recreated
	f("t", 0, 9, letterTime, false)
	f("u", 1, 9, letterTime, false)

	for _, other := range []string{"", "AA", discardsPrefix, frozen[:len(frozen)-4], frozen + "!"} {
		if _, ok := DecodeDiscards(other); ok {
			t.Errorf("%q was decoded", other)
		}
	}
}

func TestFullDiscardsAreUncertainButNeverWrong(t *testing.T) {
	const letters = 3000
	for _, partitions := range []int32{1, 12, 1000} {
		var d Discards
		for i := range int32(letters) {
			d.Add("t", i%partitions, wire.Offset(i)<<20, letterTime+int64(i)<<20)
		}
		text := d.Encode()
		d, ok := DecodeDiscards(text)
		if !ok || len(text) > wire.MaxCommitMetadata {
			t.Fatalf("%d bytes, decoded: %v", len(text), ok)
		}
		for i := range int32(letters) {
			possible, certain := d.Find("t", i%partitions, wire.Offset(i)<<20, letterTime+int64(i)<<20)
			_, neighbour := d.Find("t", i%partitions, wire.Offset(i)<<20+1, letterTime)
			if !possible || neighbour || !certain && i >= letters-200 {
				t.Fatalf("%d partitions, letter %d: possible %v, certain %v, its neighbour %v", partitions, i, possible, certain, neighbour)
			}
		}
	}
}
