package pagecache

import "testing"

// TestVerified applies steps to a file of 100 bytes and queries ranges of it.
func TestVerified(t *testing.T) {
	f := func(from int64, story string, do func(s *Verified), verified, unverified [][2]int64) {
		t.Helper()
		var s Verified
		s.Reset(from)
		do(&s)
		for _, r := range verified {
			if !s.Contains(r[0], r[1]) {
				t.Errorf("%s: %d to %d is not verified", story, r[0], r[1])
			}
		}
		for _, r := range unverified {
			if s.Contains(r[0], r[1]) {
				t.Errorf("%s: %d to %d is verified", story, r[0], r[1])
			}
		}
	}
	type ranges = [][2]int64

	f(0, "written here", func(s *Verified) {}, ranges{{0, 10}, {50, 1000}}, nil)
	f(None, "found at the start", func(s *Verified) {}, nil, ranges{{0, 10}, {90, 100}})
	f(60, "found, then written on", func(s *Verified) {}, ranges{{60, 70}}, ranges{{59, 70}})
	f(None, "read in order", func(s *Verified) { s.Add(10, 20); s.Add(20, 40) }, ranges{{10, 40}, {15, 35}}, ranges{{9, 20}, {30, 41}})
	f(None, "read backwards", func(s *Verified) { s.Add(20, 40); s.Add(10, 20) }, ranges{{10, 40}}, ranges{{9, 20}, {30, 41}})
	f(None, "read here and there", func(s *Verified) { s.Add(10, 20); s.Add(30, 40) }, ranges{{10, 20}, {30, 40}}, ranges{{20, 30}, {10, 40}})
	f(None, "read here and there and between", func(s *Verified) { s.Add(10, 20); s.Add(30, 40); s.Add(50, 60); s.Add(15, 50) }, ranges{{10, 60}}, ranges{{9, 20}, {30, 61}})
	f(60, "read here and there and up to what was written", func(s *Verified) { s.Add(10, 20); s.Add(40, 50); s.Add(45, 60) }, ranges{{10, 20}, {40, 1000}}, ranges{{20, 40}})
	f(None, "read at many places", func(s *Verified) {
		for i := range int64(maxVerifiedSpans + 1) {
			s.Add(10*i, 10*i+5-i%64/63) // the 64th is the shortest
		}
	}, ranges{{0, 5}, {610, 615}, {640, 645}}, ranges{{630, 634}})
	f(60, "read up to what was written", func(s *Verified) { s.Add(10, 40); s.Add(40, 60) }, ranges{{10, 1000}}, ranges{{9, 20}})
	f(60, "read across", func(s *Verified) { s.Add(50, 70) }, ranges{{50, 1000}}, ranges{{49, 70}})
	f(0, "pages evicted", func(s *Verified) { s.Evicted(20, 25, 100) }, ranges{{100, 110}}, ranges{{0, 10}, {90, 100}, {90, 110}})
	f(0, "pages evicted, read again", func(s *Verified) { s.Evicted(20, 25, 100); s.Add(0, 30) }, ranges{{0, 30}, {100, 110}}, ranges{{30, 40}})
	const near, size = EvictionMargin, 100 * EvictionMargin
	f(0, "a few pages of much evicted", func(s *Verified) { s.Evicted(50*near, 50*near+1, size) },
		ranges{{0, 49 * near}, {51*near + 1, size}}, ranges{{49 * near, 49*near + 1}, {51 * near, 51*near + 1}, {0, size}})
	f(0, "pages evicted twice", func(s *Verified) { s.Evicted(50*near, 50*near+1, size); s.Evicted(10*near, 10*near+1, size) },
		ranges{{0, 9 * near}, {11*near + 1, 49 * near}, {51*near + 1, size}}, ranges{{9 * near, 11 * near}, {49 * near, 51 * near}})
	f(0, "pages at the end evicted", func(s *Verified) { s.Evicted(size-10, size, size) }, ranges{{0, size - 10 - near}, {size, size + 10}}, ranges{{size - near, size}})
	f(None, "pages evicted between what was read", func(s *Verified) {
		s.Add(0, 40*near)
		s.Add(45*near, 60*near)
		s.Evicted(39*near, 46*near, size)
	}, ranges{{0, 38 * near}, {47 * near, 60 * near}}, ranges{{38 * near, 39 * near}, {46 * near, 47 * near}, {60 * near, 61 * near}})
	f(0, "pages evicted at many places", func(s *Verified) {
		for i := range int64(maxVerifiedSpans + 2) {
			s.Evicted(3*near*(i+1), 3*near*(i+1)+1, 1000*near) // the first range, 2 long, is the longest
		}
	}, ranges{{0, 2 * near}, {1000 * near, 1001 * near}}, ranges{{4*near + 1, 5 * near}})
	f(60, "others evicted", func(s *Verified) { s.Add(0, 15); s.Evicted(20, 25, 100) }, ranges{{0, 15}, {60, 110}}, ranges{{15, 60}})
	f(None, "read, pages evicted", func(s *Verified) { s.Add(0, 30); s.Add(50, 60); s.Evicted(20, 25, 100) }, nil, ranges{{0, 30}, {50, 60}})
	f(None, "read, others evicted", func(s *Verified) { s.Add(0, 30); s.Add(50, 60); s.Evicted(30, 50, 100) }, ranges{{0, 30}, {50, 60}}, nil)
}
