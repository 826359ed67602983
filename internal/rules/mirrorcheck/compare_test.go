package mirrorcheck

import (
	"bytes"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// logOf has one offset per word: key=value, a key alone for a tombstone, or - for a gap.
func logOf(t *testing.T, words string) Records {
	var data []byte
	id := wire.PartitionID{Topic: wire.FirstUserTopic}
	for i, word := range strings.Fields(words) {
		b := wire.EmptyBatch(id, 0, 1, 0, 0)
		if key, value, _ := bytes.Cut([]byte(word), []byte("=")); word != "-" {
			builder := wire.NewBuilder(wire.BuilderOptions{Topic: id.Topic})
			builder.Add(5, key, value, nil)
			buf, _ := builder.Build()
			defer buf.Release()
			b = buf.B
		}
		b.Stamp(wire.Offset(i), 0, 5, false)
		data = append(data, b...)
	}
	all, err := Read(data, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestCompare(t *testing.T) {
	f := func(c Cleanup, source, copied, want string) {
		t.Helper()
		var tally Tally
		p := Page{SourceEnd: logOf(t, source).Next}
		if p.Compare(logOf(t, source), logOf(t, copied), c); !tally.Add(p) || tally.Difference != want {
			t.Errorf("%s against %s: %+v, want %q", source, copied, tally.Result, want)
		}
	}
	plain, compacted := Cleanup{}, Cleanup{Compacts: true}

	f(plain, "a=1 - b", "a=1 - b", "")
	f(plain, "a=1 b=", "a=1 b", "the records at offset 1 differ")
	f(plain, "ab=c", "a=bc", "the records at offset 0 differ")
	f(plain, "a=1 a=2", "- a=2", "the copy lacks the record at offset 0")
	f(Cleanup{Start: 1, Expired: 5}, "a=1 a=2", "- a=2", "")
	f(compacted, "a=1 - a=2 b=2", "- b=1 a=2 b=2", "")
	f(compacted, "- - b=1", "a=1 a b=1", "")
	f(compacted, "- - b=1", "a=1 - b=1", "the source lacks the record at offset 0, and no later record has its key") // a missed tombstone
	f(compacted, "a=1 a=2", "a=1 -", "the copy lacks the record at offset 1, and no later record has its key")
}
