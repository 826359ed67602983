package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/teralog/teralog/internal/testkit/launch"
)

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
		peers = append(peers, fmt.Sprintf("%d@%s", id, launch.Address(0, id)))
	}
	list := strings.Join(peers, ",")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	return list, os.WriteFile(file, []byte(list+"\n"), 0o644)
}
