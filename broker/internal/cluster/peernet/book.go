package peernet

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	bookName     = "peer-addresses"
	maxBookBytes = 1 << 20
	maxHeard     = 256 // far more than a Raft group has members
	maxAddrBytes = 512
	heardFor     = 5 * time.Second
)

// A Book holds the peer addresses that a broker needs before it has current
// metadata. Without it, voters that joined after the founding could not find
// each other after a full restart. It is safe for concurrent use.
type Book struct {
	dir *storage.Dir

	mu    sync.Mutex
	addrs map[wire.NodeID]string
	heard map[wire.NodeID]heardAddr // not saved
}

type heardAddr struct {
	addr  string
	until time.Duration
}

// OpenBook reads the book of a directory: a text file with a node id and an
// address on each line. Other lines are ignored.
func OpenBook(dir *storage.Dir) (*Book, error) {
	b := &Book{dir: dir, addrs: map[wire.NodeID]string{}, heard: map[wire.NodeID]heardAddr{}}
	f, err := dir.FS().Open(b.path(), vfs.Read)
	if errors.Is(err, fs.ErrNotExist) {
		return b, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.NewSectionReader(f, 0, maxBookBytes))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", b.path(), err)
	}
	lines, _ := textfile.Lines(text) // text that does not decode is skipped, like a malformed line
	for _, line := range lines {
		var node wire.NodeID
		var addr string
		if _, err := fmt.Sscan(line, &node, &addr); err == nil {
			b.addrs[node] = addr
		}
	}
	return b, nil
}

func (b *Book) path() string { return b.dir.Path() + "/" + bookName }

// Address returns the address of a node, or "".
func (b *Book) Address(node wire.NodeID) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.addrs[node]
}

// Hear notes the address that a node gave in a Raft request. The metadata cannot
// tell it if the sender has just moved, or joined while this node was down: it
// only gets up to date through replies to that address.
func (b *Book) Hear(node wire.NodeID, addr string, now time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.heard) >= maxHeard {
		clear(b.heard) // senders repeat their addresses
	}
	if len(addr) <= maxAddrBytes {
		b.heard[node] = heardAddr{addr, now + heardFor}
	}
}

// Heard returns the address that a node gave in the last few seconds, or "".
func (b *Book) Heard(node wire.NodeID, now time.Duration) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if h := b.heard[node]; now < h.until {
		return h.addr
	}
	return ""
}

// Nodes returns the listed nodes in ascending order.
func (b *Book) Nodes() []wire.NodeID {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.addrs))
}

// Save replaces the contents durably, if they differ, and keeps addrs. Only one
// Save may run at a time.
func (b *Book) Save(addrs map[wire.NodeID]string) error {
	if maps.Equal(addrs, b.addrs) {
		return nil
	}
	var text []byte
	for _, node := range slices.Sorted(maps.Keys(addrs)) {
		text = fmt.Appendln(text, node, addrs[node])
	}
	if err := storage.ReplaceFile(b.dir.FS(), b.path(), text); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addrs = addrs
	return nil
}

// HasBook reports whether a book was ever saved in the data directory at path.
func HasBook(fsys vfs.FS, path string) bool {
	_, err := fsys.Stat(path + "/" + bookName)
	return err == nil
}
