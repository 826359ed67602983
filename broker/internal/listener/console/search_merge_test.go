package console

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

// mergePages runs a merge over logs of times, and returns the times on each page.
func mergePages(logs [][]int64, backward bool, limit int) (pages [][]int64) {
	for c, n := (cursor{}), int64(len(logs)); c.next < n || len(c.open) > 0; {
		m := merge{backward: backward, limit: limit}
		for _, p := range c.open {
			m.sources = append(m.sources, &source{position: p, more: true})
		}
		for p := m.nextTurn(&c, n); p != nil; p = m.nextTurn(&c, n) {
			log := logs[p.partition]
			first, end, step := wire.Offset(0), wire.Offset(len(log)), wire.Offset(1)
			if backward {
				first, end, step = end, first, -1
			}
			if p.offset < 0 {
				p.offset = first
			}
			var found []Record
			for ; len(found) < max(2, len(p.matches)) && p.offset != end; p.offset += step {
				at := min(p.offset, p.offset+step)
				found = append(found, Record{Partition: int32(p.partition), Offset: at, Time: log[at]})
			}
			p.more = p.offset != end
			m.add(p, found)
		}
		var page RecordPage
		page.finishMerge(&m, c.next, n)
		var times []int64
		for _, r := range page.Records {
			times = append(times, r.Time)
		}
		pages = append(pages, times)
		c = parseCursor(&Query{values: map[string][]string{"resume": {page.Resume}}})
		if page.Resume == "" {
			break
		}
	}
	return pages
}

// Whatever the times are, each record is on one page. If they ascend in each partition, so do the pages.
func TestMerge(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		logs, ordered, backward := make([][]int64, 1+random.IntN(6)), seed%3 > 0, seed%2 == 0
		if seed%50 == 0 {
			logs, ordered = make([][]int64, maxOpenPartitions+20), false
		}
		for i := range logs {
			for base, n := random.Int64N(100), random.IntN(2000/len(logs)/10+3); n > 0; n-- {
				logs[i] = append(logs[i], base+random.Int64N(50))
			}
			if ordered {
				slices.Sort(logs[i])
			}
		}
		pages := mergePages(logs, backward, 1+random.IntN(20))
		if backward {
			slices.Reverse(pages)
		}
		got, want := slices.Concat(pages...), slices.Concat(logs...)
		slices.Sort(want)
		if !ordered {
			slices.Sort(got)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: the pages are %v, of %v", seed, pages, logs)
		}
	}
}

func TestLateRecordHidesNoPartition(t *testing.T) {
	if got := mergePages([][]int64{{90, 91, 92, 1}, {10, 11, 12, 13}}, true, 4)[0]; !slices.Equal(got, []int64{1, 90, 91, 92}) {
		t.Errorf("the newest are %v", got)
	}
}
