package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"net"
	"time"

	"github.com/teralog/teralog/broker/internal/base/host"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/clustertime"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	mirrorhost "github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// An Env is a broker's access to the disk, the network, time and randomness. NewEnv
// returns the real one; the simulator makes its own.
type Env struct {
	FS    vfs.FS
	Boot  string           // changes with every start of the machine; "": unknown
	NewID func() wire.UUID // random
	Now   func() mem.Now
	Built time.Time  // of the program; a clock before it is behind. Zero: unknown
	Clock *mem.Clock // drives the loops of coord and repl; nil in a manual broker
	Log   *slog.Logger
	// LogLevel, if set, follows the changes of the setting log-level.
	LogLevel *slog.LevelVar
	// TierFS holds the file:// object stores of the tier and of backups; nil: FS.
	TierFS vfs.FS
	// ReadStoreKeys, if set, returns the text of Config.StoreKeyFile in place of the file system.
	ReadStoreKeys func() ([]byte, error)
	// MaxFiles is how many descriptors the process may have; 0: no limit.
	MaxFiles int
	// SnapshotEvery is the number of metadata entries between snapshots, and TidyEvery
	// the interval of retention checks; 0: the defaults.
	SnapshotEvery int
	TidyEvery     time.Duration
	// Listen and Dial connect the broker with other nodes. Closing Stop aborts a New
	// that waits for them.
	Listen func(addr string) (net.Listener, error)
	Dial   wire.Dialer
	Stop   <-chan struct{}
	// Manual starts no goroutine: work happens only in Turn and Step.
	Manual bool
	// Connect replaces Listen and Dial in a manual broker. It calls done once and
	// does not block. The requests of other nodes go to ServePeerCall.
	Connect func(addr string, done func(PeerConn, error))
	// Probe checks for a manual broker that a client port accepts connections. It calls
	// done once and does not block. If it is nil, no port is checked.
	Probe func(addr string, done func(error))
	// Yield is called while the New of a manual broker waits. It lets the simulation and
	// b take steps, and returns false to abort the start. Without it New takes the
	// steps itself, which suffices for a single node.
	Yield func(b *Broker) bool
	// Level is the feature level of a cluster that this broker founds; 0: the newest.
	Level coord.Level

	faults    fault.Host     // nil: no fault can be injected
	simulator task.Simulator // nil: a manual broker neither serves nor mirrors Kafka

	// Set by useClusterTime:
	clusterTime  *clustertime.Clock
	machineClock *mem.Clock
}

// A PeerConn is a connection to another broker, with the contract of *rpc.Conn.
type PeerConn interface {
	GoBuf(req, resp wire.Message, done func(*mem.Buf, error))
	Hello() wire.HelloResponse
	Close()
}

// NewEnv returns the environment of the running process.
func NewEnv(log *slog.Logger) (Env, error) {
	notes := cmp.Or(log, slog.New(slog.DiscardHandler))
	boot := host.BootID(notes)
	host.CheckMetrics(notes)
	start := time.Now()
	now := clustertime.Machine(func() time.Duration { return time.Since(start) }, time.Now)
	return Env{FS: vfs.OS(), Boot: boot, NewID: randomID, Now: now, Built: build.CommitTime(), Clock: mem.ClockOf(now), Log: log, MaxFiles: descriptorLimit(),
		Listen: listenTCP, Dial: &net.Dialer{}}, nil
}

func (e *Env) storeFS() vfs.FS {
	if e.TierFS != nil {
		return e.TierFS
	}
	return e.FS
}

func randomID() (id wire.UUID) {
	rand.Read(id[:]) // it never fails
	return id
}

func listenTCP(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

// descriptorLimit returns how many files the process may have open; 0: not known. The
// runtime has raised the soft limit to the hard one.
func descriptorLimit() int {
	if n := metrics.MaxFiles(); n > 0 {
		return int(min(n, 1<<30))
	}
	return 0
}

// mirrorDialer returns the means to connect to other clusters until ctx is done.
func (e *Env) mirrorDialer(ctx context.Context) mirrorhost.Dialer {
	if !e.Manual && e.Dial != nil {
		return upstream.NewDialer(ctx, e.Dial)
	}
	return func(addr string, _ rpc.DialOptions, done func(peernet.Conn, error)) {
		if e.Connect == nil {
			done(nil, wire.Errorf(wire.CodeUnsupported, "this broker has no dialer"))
			return
		}
		e.Connect(addr, func(conn PeerConn, err error) { done(conn, err) })
	}
}

// kafkaDialer is mirrorDialer for Kafka clusters.
func (e *Env) kafkaDialer(ctx context.Context) mirrorhost.KafkaDialer {
	if e.simulator == nil && (e.Manual || e.Dial == nil) {
		return nil
	}
	return upstream.NewKafkaDialer(ctx, e.Dial, e.simulator)
}
