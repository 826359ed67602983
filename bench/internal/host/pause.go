package host

import (
	"context"
	"time"

	"github.com/teralog/teralog/internal/base/task"
)

// Pause sleeps for d, or until ctx ends. Timers of the runtime are good to a
// millisecond when nothing else happens, the kernel's to a twentieth of that.
func Pause(ctx context.Context, d time.Duration) {
	const coarse = 5 * time.Millisecond
	until := time.Now().Add(d) // what a timer is late must not count as latency
	if d > coarse && !task.Sleep(ctx, d-coarse/2) {
		return
	}
	Sleep(time.Until(until))
}
