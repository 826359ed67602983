package heal

import (
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
)

func TestWatch(t *testing.T) {
	var w watch
	f := func(now time.Duration, want string, down ...*coord.Broker) {
		t.Helper()
		got := ""
		if due, why := w.observe(down, 10, now); due != nil {
			got = "due"
		} else if len(why) > 0 {
			got = why[0].kind
		}
		if got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	a, b := new(coord.Broker), &coord.Broker{Registration: coord.Registration{Node: 2}}

	f(100, "heal_waiting", a)
	f(109, "") // it returned
	f(110, "heal_waiting", a)
	f(120, "due", a)
	f(121, "heal_blocked", a, b)
	f(200, "heal_waiting", a) // the last of a rack to come back gets its time too
	f(210, "heal_waiting", b)
	f(220, "heal_waiting", &coord.Broker{Registration: b.Registration, Epoch: 1})
	f(300, "heal_blocked", &coord.Broker{Draining: true})
	f(400, "heal_waiting", &coord.Broker{Stopping: true})
	f(500, "", &coord.Broker{Leaving: true})
}
