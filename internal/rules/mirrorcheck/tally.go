package mirrorcheck

import (
	"cmp"
	"fmt"

	"github.com/teralog/teralog/wire"
)

// maxPending bounds the memory for one partition, to about 100 MB.
const maxPending = 1 << 21

// A Tally adds up the pages of one partition, to the end that the source had at the first.
//
// The clusters compact independently. A record that only one has is therefore no difference
// if a later one has its key.
type Tally struct {
	Result
	last    Page
	pending map[uint64]lone // by key hash; nil before the first page

	// A pass follows the keys whose hashes have the value share in their lowest bits.
	share uint64
	bits  uint8
	limit int // of pending; 0: maxPending
}

type lone struct {
	offset wire.Offset
	side   side
}

// Add takes the page that begins at t.Next, and reports whether the Result is final.
func (t *Tally) Add(p Page) (final bool) {
	if t.pending == nil {
		t.pending, t.End = map[uint64]lone{}, p.SourceEnd
	}
	t.last, t.Next, t.Equal, t.Difference = p, p.Next, t.Equal+p.Equal, p.Difference
	for r := wire.NewReader(p.Keys); r.Err() == nil && r.Left() > 0; {
		key, l := r.U64(), lone{wire.Offset(r.I64()), side(r.U8())}
		switch delete(t.pending, key); {
		case l.side == both, key&(1<<t.bits-1) != t.share:
		case len(t.pending) == cmp.Or(t.limit, maxPending):
			t.Undecided++
		default: // the record that replaced it exists by now
			t.pending[key], t.End = l, max(t.End, p.SourceEnd)
		}
	}
	if t.Difference == "" && t.Next >= t.End {
		t.settle()
	}
	return t.Difference != "" || t.Next >= t.End
}

// Decide is Add for a copy that is not promoted, and leaves no key undecided. Where too many differ
// at once, Next returns to 0 and each further pass follows a share of the keys.
func (t *Tally) Decide(p Page) (final bool) {
	switch final = t.Add(p); {
	case t.Difference != "":
		return true
	case t.Undecided > 0:
		*t = Tally{bits: t.bits + 1, limit: t.limit}
	case final && t.share+1 < 1<<t.bits:
		*t = Tally{share: t.share + 1, bits: t.bits, limit: t.limit}
	default:
		return final
	}
	return false
}

func (t *Tally) settle() {
	first := lone{side: both}
	for _, l := range t.pending {
		if l.side == sourceOnly && t.last.Promoted { // a later write to the copy may have replaced it
			t.Undecided++
		} else if first.side == both || l.offset < first.offset {
			first = l
		}
	}
	if t.Difference = t.last.Gap; first.side != both {
		t.Difference = first.side.describe(first.offset) + ", and no later record has its key"
	}
}

// GiveUp makes the Result final when the pages no longer advance.
func (t *Tally) GiveUp() {
	if t.last.CopyEnd < t.End {
		t.Difference = fmt.Sprintf("the copy ends at offset %d, the source at %d", t.last.CopyEnd, t.End)
	} else {
		t.Difference = fmt.Sprintf("offsets %d to %d cannot be read from both clusters; a transaction may be open", t.Next, t.End-1)
	}
}
