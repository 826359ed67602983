package measure

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := 0
		l, err := Pace(t.Context(), 20, 10, func(done func(error)) {
			if n++; n == 11 { // holds up all the measured records
				time.Sleep(time.Second)
			}
			done(nil)
		})
		if err != nil || len(l) != 10 || l.Percentile(50) != 600*time.Millisecond || l.Percentile(100) != time.Second {
			t.Errorf("got %v, %v", l, err)
		}
		if _, err := Pace(t.Context(), 20, 10, func(done func(error)) { done(io.EOF) }); err != io.EOF {
			t.Errorf("a failed write gave %v", err)
		}
	})
}
