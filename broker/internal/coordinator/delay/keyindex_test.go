package delay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestKeyIndexLevelsOff(t *testing.T) {
	const pages, keys = 500, 100
	var x keyIndex
	var live [pages]*page
	owner, rnd := new(target), rand.New(rand.NewPCG(1, 2))
	keyOf := func(p *page, n int) []byte { return fmt.Append(nil, "order-", int(p.offset)*keys+n) }
	for offset := range wire.Offset(10 * pages) {
		p, at := &page{offset: offset, target: owner}, int(offset)
		if at >= pages {
			at = rnd.IntN(pages)
			x.remove(live[at])
		}
		live[at] = p
		for n := range keys {
			x.add(p, entry{body: appendBody(nil, &wire.Record{Key: keyOf(p, n)})})
		}
	}
	items, candidates := 0, 0
	for n := range uint32(1 << bucketBits) {
		items += len(*x.bucket(n))
	}
	for _, p := range live {
		for n := range keys {
			found := x.find(hashKey(0, keyOf(p, n)))
			if !slices.Contains(found, p) {
				t.Fatalf("%s is not found", keyOf(p, n))
			}
			candidates += len(found)
		}
	}
	if items > pages*keys*4/3 || len(x.slots) > pages*4/3 || candidates > pages*keys*101/100 {
		t.Errorf("%d keys have %d items, %d slots and %d candidates", pages*keys, items, len(x.slots), candidates)
	}
}
