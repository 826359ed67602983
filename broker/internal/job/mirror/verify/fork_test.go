package verify

import (
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// logOf has a batch for each letter, an emptied one for "." and a deleted one for a leading "-".
func logOf(t *testing.T, letters string, reads *int) Log {
	return func(from wire.Offset, _ uint32) (wire.FetchResult, error) {
		r := wire.FetchResult{LogStart: wire.Offset(strings.Count(letters, "-")), End: wire.Offset(len(letters))}
		if from < r.LogStart {
			r.Code = wire.CodeOutOfRange
			return r, nil
		}
		*reads++
		if letters[from] == '.' {
			r.Data = wire.EmptyBatch(wire.PartitionID{Topic: 99}, from, from+1, 0, 2)
			return r, nil
		}
		b := wire.NewBuilder(wire.BuilderOptions{Topic: 99})
		b.Add(1, nil, []byte{letters[from]}, nil)
		buf, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		defer buf.Release()
		r.Data = slices.Clone(buf.B)
		wire.Batch(r.Data).Stamp(from, 0, 1, false)
		return r, nil
	}
}

func TestFindFork(t *testing.T) {
	f := func(local, source string, limit, shared wire.Offset, differs bool) (reads int) {
		t.Helper()
		got, err := FindFork(logOf(t, local, &reads), logOf(t, source, &reads), limit)
		if want := (Fork{shared, differs, wire.Offset(len(local))}); err != nil || got != want {
			t.Errorf("%q and %q: got %+v, %v; want %+v", local, source, got, err, want)
		}
		return reads
	}
	if reads := f("abcdef", "abcdefg", 99, 6, false); reads != 2 {
		t.Errorf("read %d batches of logs that agree", reads)
	}
	f("", "abc", 99, 0, false)
	f("abcx", "abcy", 3, 3, false)
	f("abcde", "abc", 99, 3, true)
	f("abcdexxxxxxxx", "abcdeyyyyyyyyy", 99, 5, true)
	f("xx", "yy", 99, 0, true)
	f("abc", "", 99, 0, true)
	f("abxx", "--yy", 99, 0, true)
	f("abc", "----e", 99, 3, false)
	f("abcx", "ab.y", 99, 2, true)
	f("abcd", "ab..", 99, 2, false)
	f("ab", "..", 99, 0, false)
	f("a.cdx", "ab.dy", 99, 4, true)
}
