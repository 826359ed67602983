package launch

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
)

// Free ports are taken in turn from below the kernel's ephemeral range, so that
// no outgoing connection takes one while its broker is down.
const firstFreePort, freePorts = 12000, 20000

var (
	portOffset = rand.IntN(freePorts)
	portsTried atomic.Int32
)

// Address returns a loopback address for a listener of a node: the node's port
// counted from first, or another one if that is in use or first is 0.
func Address(first, node int) (addr string) {
	for try := range 100 {
		port := first + node - 1
		if first == 0 || try > 0 {
			port = firstFreePort + (portOffset+int(portsTried.Add(1)))%freePorts
		}
		addr = fmt.Sprint("127.0.0.1:", port)
		if ln, err := net.Listen("tcp", addr); err == nil {
			ln.Close()
			break
		}
	}
	return addr // if none was free, the broker reports why
}
