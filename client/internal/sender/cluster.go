package sender

import (
	"context"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Cluster is a sender's source of metadata. Only the methods that take a context may
// block; the others are called with the sender's locks held.
type Cluster interface {
	// Topic fetches the metadata of a topic.
	Topic(ctx context.Context, name string) (*Metadata, error)
	// Poll refreshes the cache, from another broker than last time.
	Poll(ctx context.Context, names []string) error
	// Cached returns the newest metadata of a topic, or nil if it does not exist.
	Cached(name string) *Metadata
	// Addr returns the address of a live broker.
	Addr(wire.NodeID) (addr string, ok bool)
	// NewProducerID fetches an unused producer id.
	NewProducerID(context.Context) (wire.InitProducerResponse, error)
	// LastError returns why one of the blocking methods is retrying, or nil.
	LastError() error
}

// Metadata describes one topic.
type Metadata struct {
	ID      wire.TopicID
	Leaders []Leader // by partition
}

// A Leader is the leader of a partition.
type Leader struct {
	Node  wire.NodeID // wire.NoNode: there is none
	Epoch wire.Epoch
}

// Conns holds a sender's connections, one per address. Drop and Close may run the
// callbacks of requests in flight, so the sender holds no lock when it calls them.
type Conns interface {
	// Ready returns an open connection, or nil. It does not block.
	Ready(addr string) *rpc.Conn
	// Get dials if necessary. An error wraps wire.ErrNotSent.
	Get(ctx context.Context, addr string) (*rpc.Conn, error)
	// ClearBackoff allows a broker to be dialled at once.
	ClearBackoff(wire.NodeID)
	// NoResponse returns the error that names a silent broker.
	NoResponse(addr string) error
	// Drop closes a connection, or cancels its dial.
	Drop(addr string)
	// Close closes all connections, and makes Get fail.
	Close()
}
