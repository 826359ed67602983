package raftbench

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/exitcode"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A member is one child process. It prints "leads TERM" once an entry of its
// term commits, and "follows" once it has caught up. The input line "load JSON"
// starts a workload, answered by "begins" after the warm-up and "loaded JSON".
type member struct {
	driver    *raft.Driver
	store     *syncCounter
	peers     *peer.RaftTransport
	self      raft.Peer
	ended     chan struct{} // closed at the end of its input
	led       raft.Term     // the last term reported
	following bool

	mu  sync.Mutex
	out io.Writer
}

func raftPeer(n wire.NodeID) raft.Peer {
	return raft.Peer{ID: raft.NodeID(n), Incarnation: raft.UUID{1, byte(n)}}
}

func runNode(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	flags := flag.NewFlagSet("node", flag.ContinueOnError)
	flags.SetOutput(notes)
	dir := flags.String("dir", "", "")
	number, peers := flags.Int("node", 0, ""), flags.String("peers", "", "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	self, addrs := wire.NodeID(*number), strings.Split(*peers, ",")
	if self < 1 || int(self) > len(addrs) {
		return exitcode.Misuse(errors.New("--node must be a position in --peers"))
	}
	n := &member{self: raftPeer(self), ended: make(chan struct{}), out: out}
	clock, ids := mem.NewClock(), byte(0)
	log := slog.New(slog.NewTextHandler(notes, &slog.HandlerOptions{Level: slog.LevelError}))
	d, err := storage.OpenDir(storage.OS(), *dir, storage.DirOptions{
		Node: self, Cluster: wire.UUID{1}, Boot: "load", Format: true, Reserve: -1,
		NewID: func() wire.UUID { ids++; return wire.UUID{ids, byte(self)} },
	})
	if err != nil {
		return err
	}
	defer d.Abandon()
	if err := n.open(d, len(addrs), log, clock.Now()); err != nil {
		return err
	}
	ln, err := net.Listen("tcp", addrs[self-1])
	if err != nil {
		return err
	}
	server := &wire.Server{Handler: n, Log: log, Hello: func() wire.HelloResponse { return wire.HelloResponse{Cluster: d.Cluster(), Node: self} }}
	go server.Serve(ln)
	timers := work.NewSet(clock.Now, log)
	go timers.Run(ctx)
	n.peers = peer.NewRaftTransport(peer.New(peer.Config{
		Self: self, Cluster: d.Cluster(), Local: n.ServeCall, Wheel: timers.Wheel(), Now: clock.Now,
		Address: func(node wire.NodeID, _ peer.Channel) string { return addrs[node-1] },
		Dial:    peer.NewDialer(ctx, &net.Dialer{}, self, func(wire.NodeID) *tls.Config { return nil }),
	}))
	go n.readCommands(in)
	return n.run(ctx)
}

func (n *member) open(d *storage.Dir, size int, log *slog.Logger, now mem.Now) error {
	store, err := coord.OpenStore(d, n.self, log, now)
	if err == nil {
		err = d.Recovered()
	}
	if err != nil {
		return err
	}
	s, err := store.Load()
	if err == nil && len(s.Entries) == 0 && s.Snapshot.Index == 0 {
		var first raft.Members
		for i := range wire.NodeID(size) {
			first.Voters = append(first.Voters, raftPeer(i+1))
		}
		err = raft.Bootstrap(store, first)
	}
	if err != nil {
		return err
	}
	n.store = &syncCounter{Store: store}
	n.driver, err = raft.NewDriver(raft.Config{
		Cluster: raft.UUID(d.Cluster()), Self: n.self, Seed: uint64(time.Now().UnixNano()),
	}, n.store, n, emptyMachine{}, raft.Options{MaxCalls: 1 << 16, SnapshotBytes: 1 << 30})
	return err
}

func (n *member) Send(ms []raft.Message) { n.peers.Send(ms) }

func (n *member) ServeCall(c *wire.Call) {
	if c.API != wire.APIRaft {
		c.ReplyError(wire.Errorf(wire.CodeUnsupported, "%v is not served here", c.API))
		return
	}
	peer.ServeRaft(c, func(m raft.Message, _ string) { n.driver.Deliver(m) })
}

func (n *member) printf(format string, args ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	fmt.Fprintf(n.out, format+"\n", args...)
}

func (n *member) run(ctx context.Context) error {
	ticker := time.NewTicker(coord.TickInterval)
	defer ticker.Stop()
	for {
		worked, err := n.driver.Turn()
		if err != nil {
			return err
		}
		if worked {
			n.driver.Wake()
		}
		n.reportRole(n.driver.Status())
		select {
		case <-ctx.Done():
			return nil
		case <-n.ended:
			return nil
		case <-ticker.C:
			n.driver.Tick()
		case <-n.driver.Woken():
		}
	}
}

func (n *member) reportRole(s raft.Status) {
	switch {
	case s.Applied < s.Last || s.Leader == raft.Peer{}:
	case s.Leads && s.Term > n.led:
		n.led = s.Term
		n.printf("leads %d", s.Term)
	case !s.Leads && !n.following && s.Applied > 1:
		n.following = true
		n.printf("follows")
	}
}

func (n *member) readCommands(in io.Reader) {
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		var o workload
		if text, ok := strings.CutPrefix(lines.Text(), "load "); ok && json.Unmarshal([]byte(text), &o) == nil {
			n.load(o)
		}
	}
	close(n.ended)
}

type workload struct {
	InFlight int     `json:"in_flight"`
	Seconds  float64 `json:"seconds"`
	Size     int     `json:"size"`
}

type result struct {
	Proposals int64            `json:"proposals"`
	Failed    int64            `json:"failed,omitempty"`
	Seconds   float64          `json:"seconds"`
	PerSecond float64          `json:"proposals_per_second"`
	Latency   map[string]int64 `json:"latency_us"`
	CPU       float64          `json:"cpu_seconds,omitempty"`
	Syncs     int64            `json:"leader_syncs"`
	Sync      float64          `json:"fdatasync_us,omitempty"`
}

// load proposes in a closed loop: each completed proposal starts the next.
func (n *member) load(o workload) {
	data := make([]byte, o.Size)
	length := time.Duration(o.Seconds * float64(time.Second))
	from := time.Now().Add(length / 2)
	to := from.Add(length)
	var hist mem.Hist
	var failed atomic.Int64
	var open sync.WaitGroup
	open.Add(o.InFlight)
	var propose func()
	propose = func() {
		began := time.Now()
		n.driver.Propose(data, func(_ raft.Index, err error) {
			now := time.Now()
			switch {
			case err != nil:
				failed.Add(1)
				open.Done()
				return
			case !now.Before(from) && now.Before(to):
				hist.Record(now.Sub(began).Nanoseconds())
			}
			if now.Before(to) {
				propose()
			} else {
				open.Done()
			}
		})
	}
	var synced atomic.Int64
	begins := time.AfterFunc(time.Until(from), func() {
		synced.Store(n.store.n.Load())
		n.printf("begins")
	})
	defer begins.Stop()
	for range o.InFlight {
		propose()
	}
	open.Wait()
	us := func(ns int64) int64 { return ns / 1000 }
	r := result{Proposals: int64(hist.Count()), Failed: failed.Load(), Seconds: length.Seconds(), Syncs: n.store.n.Load() - synced.Load()}
	r.PerSecond = float64(r.Proposals) / r.Seconds
	r.Latency = map[string]int64{"p50": us(hist.Quantile(0.5)), "p99": us(hist.Quantile(0.99)), "p999": us(hist.Quantile(0.999)), "max": us(hist.Max())}
	b, _ := json.Marshal(r)
	n.printf("loaded %s", b)
}

// A syncCounter counts the fsyncs of a store.
type syncCounter struct {
	raft.Store
	n atomic.Int64
}

func (s *syncCounter) Sync() error {
	s.n.Add(1)
	return s.Store.Sync()
}

type emptyMachine struct{}

func (emptyMachine) Apply(raft.Entry) {}

func (emptyMachine) Snapshot() ([]byte, error) { return nil, nil }

func (emptyMachine) Restore([]byte) error { return nil }
