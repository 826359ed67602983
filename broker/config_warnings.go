package broker

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/config"
)

// warnings describes settings that are valid but probably unintended or unsafe.
func (c *Config) warnings() (all []string) {
	for _, dir := range c.Dirs() {
		if config.IsLiteral(dir) {
			full, _ := filepath.Abs(dir)
			all = append(all, fmt.Sprintf("data directory %s is taken literally because %s already holds data; to use the intended path, stop the broker and move the data there", dir, full))
		}
	}
	for _, addr := range []string{c.peerListen(), c.ReplicaListen} {
		if addr != "" && c.PeerCA == "" && (c.verifiesClients() || !config.IsLoopback(addr)) {
			all = append(all, fmt.Sprintf("the peer port %s is plaintext and unauthenticated, so anyone who reaches it can read and delete topics; set peer-ca, tls-cert and tls-key on every broker", addr))
		}
	}
	return slices.Concat(all, c.securityWarnings(), c.kafkaWarnings())
}
