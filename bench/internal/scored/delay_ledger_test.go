package scored

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

func TestTimeoutLedger(t *testing.T) {
	// One record is due at 10. Unless cancelledAt is 0, a cancellation then responds with count.
	f := func(want string, cancelledAt, count int64, arrivals ...int64) {
		t.Helper()
		l := newTimeoutLedger(1)
		l.acknowledge(l.add([]int64{10}), 1)
		var err error
		if cancelledAt > 0 {
			err = l.cancelled(l.draw(5, 0), count, cancelledAt)
		}
		for _, at := range arrivals {
			_, wrong := l.arrive(0, at)
			err = cmp.Or(err, wrong)
		}
		if got := fmt.Sprint(cmp.Or(err, l.outstanding(10))); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}

	f("<nil>", 0, 0, 10)
	f("missing", 0, 0)
	f("early", 0, 0, 9)
	f("repeated", 0, 0, 10, 10)
	f("<nil>", 9, 1)
	f("cancelled 0 records", 9, 0)
	f("after its cancellation", 9, 1, 10)

	// In a race, the count decides.
	f("<nil>", 10, 1)
	f("<nil>", 10, 0, 10)
	f("missing", 10, 0)
	f("after their cancellation", 10, 1, 10)
}
