package producer

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

// TestRewind cuts a log of eight batches, of which 3 to 7 are remembered.
func TestRewind(t *testing.T) {
	var log []wire.Batch
	for seq := range int32(8) {
		log = append(log, testBatch(t, 7, 0, seq, 1, 0))
	}
	p := replay(log)
	for to, want := range map[wire.Offset]wire.Code{3: wire.CodeOK, 2: wire.CodeUnknownProducer} {
		r := p.Rewind(to)
		for _, b := range log[to:] {
			r.Cut(b)
		}
		rebuilt := New(testLimits)
		rebuilt.KeepRewound(r)
		if _, dup, err := rebuilt.Stage(log[to], to, at(1), Rules{}); dup || wire.CodeOf(err) != want {
			t.Errorf("retry after a cut at %d: duplicate %v, %v; want %v", to, dup, err, want)
		}
	}
}
