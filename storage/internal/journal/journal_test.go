package journal

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

var update = flag.Bool("update", false, "write the frozen journal")

var sampleEntries = []Entry{
	{wire.PartitionID{Topic: 5000, Partition: 3}, 1 << 40, 96, bytes.Repeat([]byte("three sectors "), 80), 3},
	{wire.PartitionID{Topic: 7}, 0, 0, []byte("short"), 3},
	{wire.PartitionID{Topic: 7}, 0, 5, []byte("in the other file"), 4},
}

func encodeBody(entries ...Entry) (body []byte) {
	for _, e := range entries {
		var header [EntryHeaderSize]byte
		e.PutHeader(header[:])
		body = slices.Concat(body, header[:], e.Data)
	}
	return body
}

func sealCopy(body []byte, round uint64) []byte {
	return Seal(append(make([]byte, 0, RoundSize(int64(len(body)))), body...), Round{round, round})
}

// sample has round 3 in the second file, and round 4 in the first before the retired round 2.
func sample() [2][]byte {
	retired := sealCopy(encodeBody(Entry{Data: []byte("retired")}), 2)
	return [2][]byte{
		slices.Concat(Header(3*PageSize, 3), sealCopy(encodeBody(sampleEntries[2]), 4), retired),
		slices.Concat(Header(2*PageSize, 0), sealCopy(encodeBody(sampleEntries[:2]...), 3)),
	}
}

func TestFrozenJournal(t *testing.T) {
	var frozen [2][]byte
	for i, encoded := range sample() {
		name := fmt.Sprintf("testdata/journal-%d", i)
		if *update {
			os.WriteFile(name, encoded, 0o644)
		}
		var err error
		frozen[i], err = os.ReadFile(name)
		if err != nil || !bytes.Equal(encoded, frozen[i]) {
			t.Errorf("the encoding differs from %s: %v", name, err)
		}
	}
	if got, damage := Read(frozen); damage != nil || !reflect.DeepEqual(got, sampleEntries) {
		t.Errorf("got %v, %v; want %v", got, damage, sampleEntries)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(sample()[0])
	f.Add(encodeBody(sampleEntries...))
	f.Fuzz(func(t *testing.T, b []byte) {
		Read([2][]byte{b, sample()[1]})

		// As the body of a round, the input gets past the checksums.
		round := sealCopy(b, 1)
		file := slices.Concat(Header(PageSize+int64(len(round)), 1), round)
		entries, damage := Read([2][]byte{file, Header(PageSize, 0)})
		if got := encodeBody(entries...); damage == nil && !bytes.Equal(got, b) {
			t.Errorf("got entries that encode as %x, want %x", got, b)
		}
	})
}

// A round may be missing only if no other has begun after it was durable.
func TestGaps(t *testing.T) {
	f := func(wantDamage bool, rounds ...Round) {
		t.Helper()
		var written []byte
		for _, r := range rounds {
			written = append(written, Seal(append(make([]byte, 0, PageSize), encodeBody(sampleEntries[1])...), r)...)
		}
		file := slices.Concat(Header(PageSize+int64(len(written)), 1), written)
		entries, damage := Read([2][]byte{file, Header(PageSize, 0)})
		if len(entries) != len(rounds) || (damage != nil) != wantDamage {
			t.Errorf("rounds %v: got %d entries and the damage %v", rounds, len(entries), damage)
		}
	}

	f(false, Round{1, 1}, Round{2, 2})
	f(true, Round{1, 1}, Round{3, 3})
	f(false, Round{1, 1}, Round{3, 2})
	f(false, Round{2, 1}, Round{4, 1})
	f(true, Round{1, 1}, Round{3, 2}, Round{4, 3})
	f(true, Round{1, 1}, Round{4, 3}, Round{3, 2}) // the files are not read in the order of their rounds
	f(false, Round{MaxOverlap + 1, 1})
}
