package recovery

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// ErrRejoin ends a process that has stored a newer generation. The next one belongs to it.
var ErrRejoin = errors.New("start this broker again to rejoin the cluster")

// ErrSuperseded ends a broker that has no place in a newer generation.
var ErrSuperseded = errors.New("this broker belongs to the old quorum")

func refusal(why string) error {
	return exitcode.With(exitcode.Config, fmt.Errorf("%w: %s; set its data directories aside and start it with empty ones", ErrSuperseded, why))
}

// maxOverlap is how long after a recovery a survivor may have followed the old quorum.
// After that, its logs could hold leader epochs that the new generation uses too.
const maxOverlap = time.Hour

const exchangeTimeout = time.Second

// Metadata is what a Guard needs to know of its broker's metadata log; see coord.Coord.
type Metadata interface {
	Fresh() bool
	Written() int64
}

// NoMetadata is the Metadata of a broker that has none yet.
type NoMetadata struct{}

func (NoMetadata) Fresh() bool    { return true }
func (NoMetadata) Written() int64 { return 0 }

// A Guard ends its broker's process once a peer shows a newer generation. It is safe
// for concurrent use.
type Guard struct {
	Generation // of this process; constant

	dir      *storage.Dir
	now      func() mem.Now
	fail     func(error)
	jobs     *work.Set
	metadata atomic.Pointer[Metadata] // nil before Watch
	ending   atomic.Bool
}

// NewGuard reads the generation of the metadata's directory. fail ends the process.
func NewGuard(dir *storage.Dir, jobs *work.Set, now func() mem.Now, fail func(error)) (*Guard, error) {
	g, err := load(dir)
	return &Guard{Generation: g, dir: dir, jobs: jobs, now: now, fail: fail}, err
}

// Watch starts the exchange with peers.
func (g *Guard) Watch(m Metadata) { g.metadata.Store(&m) }

// CheckComplete returns an error if a recovery on this broker was interrupted before it
// had replaced the metadata log, which ends at last.
func (g *Guard) CheckComplete(last raft.Index) error {
	if g.interrupted(g.dir.ID(), last) {
		return exitcode.With(exitcode.Config, errors.New("`teralog cluster recover` was interrupted; run it again"))
	}
	return nil
}

// Meet takes over a connection to a peer that greeted with another id.
func (g *Guard) Meet(conn peernet.Conn) {
	if g.metadata.Load() == nil || !IsGeneration(g.ID) && !IsGeneration(conn.Hello().Cluster) {
		conn.Close()
		return
	}
	cancel := g.jobs.Wheel().At(g.now().Mono+exchangeTimeout, conn.Close)
	Exchange(conn, g.Generation, func(other Generation, err error) {
		cancel()
		if conn.Close(); err == nil { // else the next dial tries again
			g.learn(other)
		}
	})
}

// Exchange sends a generation to a peer, and passes done the peer's own.
func Exchange(conn peernet.Conn, own Generation, done func(Generation, error)) {
	resp := new(peer.PullMetadataResponse)
	conn.GoBuf(&peer.PullMetadataRequest{Body: own.encode()}, resp, func(buf *mem.Buf, err error) {
		var other Generation
		if err == nil {
			other, err = decode(resp.Body)
		}
		if buf != nil {
			buf.Release()
		}
		done(other, err)
	})
}

// Serve returns the response to the body of a PullMetadata request, or nil if that is
// not an Exchange.
func (g *Guard) Serve(body []byte) []byte {
	if !bytes.HasPrefix(body, []byte(magic)) {
		return nil
	}
	if other, err := decode(body); err == nil {
		g.learn(other)
	}
	return g.encode()
}

func (g *Guard) learn(other Generation) {
	m := g.metadata.Load()
	if m == nil || !other.supersedes(g.Generation) || mem.Mutant("old quorum ignores a recovery") || g.ending.Swap(true) {
		return
	}
	why := other.excludes(g.Generation, g.dir.ID(), *m)
	g.jobs.NewQueue("the change of generation", 1, 1).Submit(func() {
		if why != "" {
			g.fail(errors.Join(refusal(why), store(g.dir, supersededFile, []byte(why+"\n"))))
		} else {
			g.fail(cmp.Or(store(g.dir, generationFile, other.encode()), fmt.Errorf("%v; %w", other, ErrRejoin)))
		}
	}, nil)
}

// excludes returns why a directory of the superseded generation old may not rejoin, or "".
func (g Generation) excludes(old Generation, dir wire.UUID, m Metadata) string {
	switch {
	case m.Fresh():
	case !g.descendsFrom(old):
		return fmt.Sprintf("%v, which replaces the recovery on node %d", g, old.Node)
	case !slices.Contains(g.Survivors, dir):
		return fmt.Sprintf("%v without it", g)
	case m.Written() > g.Time+maxOverlap.Milliseconds():
		return fmt.Sprintf("%v, but it followed the old voters until %s", g, formatTime(m.Written()))
	}
	return ""
}
