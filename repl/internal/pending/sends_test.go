package pending

import (
	"sync"
	"testing"
)

func TestEachSendRunsOnce(t *testing.T) {
	var s Sends
	var runs [8][500]int
	var wg sync.WaitGroup
	for g := range runs {
		wg.Go(func() {
			for i := range runs[g] {
				s.Add(func() { runs[g][i]++ })
				s.Run()
			}
		})
	}
	wg.Wait()
	for g := range runs {
		for i, n := range runs[g] {
			if n != 1 {
				t.Fatalf("send %d of goroutine %d ran %d times", i, g, n)
			}
		}
	}
}

func TestSendsThatNeverEmptyStayBounded(t *testing.T) {
	var s Sends
	var again func()
	again = func() { s.Add(again) }
	for range 3 {
		s.Add(again)
	}
	for range 1000 {
		s.Run()
	}
	if s.Len() != 3 || cap(s.list) > 16 {
		t.Errorf("%d sends wait in %d slots", s.Len(), cap(s.list))
	}
}
