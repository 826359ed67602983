// Package blocking lets the simulator run the code that blocks on sockets: the Kafka
// client of a mirror, and the requests of the Kafka listener other than Produce.
//
// That code starts its goroutines and waits through a Simulator, which is nil in a real
// broker. The simulator turns the goroutines into coroutines, and picks which one runs.
package blocking

import (
	"net"
	"time"
)

// A Simulator is the scheduler and the network of one simulated process. Until, Sleep,
// Dial and the reads of its sockets may be called only from a function that Go or Listen
// has started. Once the process has ended, they all fail at once.
type Simulator interface {
	// Go runs f as a coroutine.
	Go(f func())
	// Until suspends the caller until ready returns true. It returns false if the process ends.
	Until(ready func() bool) bool
	// Sleep is Until for a time.
	Sleep(d time.Duration) bool
	// Dial connects to the Kafka listener of another cluster. The socket ignores deadlines
	// and has a timeout of its own. Its writes never block.
	Dial(addr string) (net.Conn, error)
	// Listen makes serve the coroutine of each connection to this process's Kafka listener.
	Listen(serve func(net.Conn))
}

// Attach gives a *broker.Env its Simulator. Package broker sets it.
var Attach func(env any, s Simulator)

// Go runs f concurrently. s may be nil.
func Go(s Simulator, f func()) {
	if s == nil {
		go f()
		return
	}
	s.Go(f)
}

// AwaitClose waits until c is closed, or the simulated process has ended. s may be nil.
func AwaitClose(s Simulator, c <-chan struct{}) {
	if s == nil {
		<-c
		return
	}
	s.Until(func() bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	})
}
