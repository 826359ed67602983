package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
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

// peerList returns the value of --peers. It is saved in dir, because the brokers
// must find each other at the same addresses when their data is used again.
func peerList(dir string, nodes int) (string, error) {
	file := filepath.Join(dir, "peers")
	saved, err := os.ReadFile(file)
	if had := bytes.Count(saved, []byte("@")); err == nil && had != nodes {
		return "", fmt.Errorf("%s holds a cluster of %d nodes, not %d; change --nodes or use another directory", dir, had, nodes)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return strings.TrimSpace(string(saved)), err
	}
	var peers []string
	for id := 1; id <= nodes; id++ {
		peers = append(peers, fmt.Sprintf("%d@%s", id, Address(0, id)))
	}
	list := strings.Join(peers, ",")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	return list, os.WriteFile(file, []byte(list+"\n"), 0o644)
}
