package coord

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A rig runs several Coords, on disks in memory, over a network without delay.
type rig struct {
	t        testing.TB
	founders int
	options  Options
	disks    map[wire.NodeID]*vfs.MemFS
	coords   []*Coord // by node; nil: down
	dirs     map[wire.NodeID]wire.UUID
	now      mem.Now
	rand     *rand.Rand
}

func newRig(t testing.TB, founders int, o Options) *rig {
	r := &rig{t: t, founders: founders, options: o, disks: map[wire.NodeID]*vfs.MemFS{}, coords: make([]*Coord, 8),
		dirs: map[wire.NodeID]wire.UUID{}, rand: rand.New(rand.NewPCG(1, 2))}
	for n := range wire.NodeID(founders) {
		r.wipe(n + 1)
	}
	for n := range wire.NodeID(founders) {
		r.start(n + 1)
	}
	r.founders = 0
	for n := range wire.NodeID(founders) {
		r.enrol(n+1, n+1)
	}
	return r
}

func (r *rig) uuid() wire.UUID {
	return wire.UUID(wire.Append64(wire.Append64(nil, r.rand.Uint64()), r.rand.Uint64()))
}

func (r *rig) wipe(n wire.NodeID) {
	r.disks[n], r.dirs[n], r.coords[n] = vfs.NewMemFS(1), r.uuid(), nil
}

func (r *rig) kill(n wire.NodeID) { r.disks[n], r.coords[n] = r.disks[n].Clone(), nil }

func (r *rig) start(n wire.NodeID) {
	r.t.Helper()
	dir, err := storage.OpenDir(r.disks[n], dataDir, storage.DirOptions{
		Node: n, Cluster: wire.UUID{1}, Boot: "boot", Format: true, Reserve: -1, NewID: func() wire.UUID { return r.dirs[n] },
	})
	if err != nil {
		r.t.Fatal(err)
	}
	o := r.options
	o.Node, o.Level, o.Random = n, feature.MinLevel, r.rand.Uint64
	o.NewTopicID = func() wire.TopicID { return wire.TopicID(r.rand.Uint64()) }
	o.Dirs = func() []DirSpace { return []DirSpace{{ID: dir.ID(), Free: 1 << 40}} }
	o.Cluster = &Cluster{Transport: r, Forward: r.forward, Pull: r.pull, Seeds: []wire.NodeID{1, 2}, First: func() (m raft.Members, _ error) {
		for id := 1; n == 1 && id <= r.founders; id++ {
			m.Voters = append(m.Voters, raft.Peer{ID: raft.NodeID(id), Incarnation: raft.UUID(r.dirs[wire.NodeID(id)])})
		}
		return m, nil
	}}
	if r.coords[n], err = Open(dir, o, r.now); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) coord(n wire.NodeID) *Coord {
	if n < 0 || int(n) >= len(r.coords) {
		return nil
	}
	return r.coords[n]
}

func (r *rig) Send(messages []raft.Message) {
	for _, m := range messages {
		if c := r.coord(wire.NodeID(m.To.ID)); c != nil {
			c.Deliver(m)
		}
	}
}

func (r *rig) forward(to wire.NodeID, command []byte, done func(Result, error)) {
	cmd, err := ReadCommand(command)
	if err != nil {
		r.t.Fatal(err)
	}
	if c := r.coord(to); c != nil { // otherwise it hangs
		c.SubmitHere(cmd, done)
	}
}

func (r *rig) pull(to wire.NodeID, request []byte, done func([]byte, error)) {
	if c := r.coord(to); c != nil {
		c.ServePull(request, done)
	} else {
		done(nil, wire.ErrNotSent)
	}
}

func (r *rig) running() []*Coord { return filter(r.coords, func(c *Coord) bool { return c != nil }) }

// await runs the cluster until done holds and returns the simulated time taken.
func (r *rig) await(what string, done func() bool) time.Duration {
	r.t.Helper()
	for began := r.now.Mono; r.now.Mono-began < time.Hour; {
		for idle := 0; idle < 2; idle++ {
			for _, c := range r.running() {
				if worked, err := c.Turn(r.now); err != nil {
					r.t.Fatal(err)
				} else if worked {
					idle = 0
				}
			}
		}
		if done() {
			return r.now.Mono - began
		}
		r.now = mem.Now{Mono: r.now.Mono + TickInterval, Wall: r.now.Wall + TickInterval.Milliseconds()}
		for _, c := range r.running() {
			c.Tick()
		}
	}
	r.t.Fatalf("waited in vain for %s", what)
	return 0
}

// do submits commands at a node, again after a change of controller, and returns
// the result of the last.
func (r *rig) do(at wire.NodeID, cmds ...Command) (last Result) {
	r.t.Helper()
	outcomes := submit(r.coords[at], cmds...)
	r.await(fmt.Sprintf("%d commands", len(cmds)), func() bool {
		for n, o := range outcomes {
			if code := wire.CodeOf(o.err); code == wire.CodeNotLeader || code == wire.CodeTimeout {
				outcomes[n] = submit(r.coords[at], cmds[n])[0]
			} else if last = o.result; o.err != nil {
				r.t.Fatalf("%T: %v", cmds[n], o.err)
			}
		}
		return !slices.ContainsFunc(outcomes, func(o *outcome) bool { return o.told == 0 })
	})
	return last
}

// enrol registers and unfences broker n through a node.
func (r *rig) enrol(at, n wire.NodeID) {
	r.t.Helper()
	r.do(at, Barrier{})
	cmd := RegisterBroker{Registration: Registration{Node: n, Incarnation: r.uuid(), MaxLevel: MaxLevel, Rack: fmt.Sprint(n % 10), Dirs: []BrokerDir{{ID: r.dirs[n]}}}}
	if b := r.coords[at].Image().Broker(n); b != nil {
		cmd.Previous = b.Epoch
	}
	r.do(at, cmd)
	r.do(at, UnfenceBroker{n, r.coords[at].Image().Broker(n).Epoch})
}

func (r *rig) join(n wire.NodeID) {
	r.t.Helper()
	r.wipe(n)
	r.start(n)
	r.enrol(n, n)
}

func (r *rig) controller() wire.NodeID {
	return wire.NodeID(slices.IndexFunc(r.coords, func(c *Coord) bool { return c != nil && c.Status().Leads }))
}

// awaitVoters waits until these nodes vote with their current disks, and all
// running nodes have the same metadata.
func (r *rig) awaitVoters(nodes ...wire.NodeID) {
	r.t.Helper()
	r.await(fmt.Sprint("the voters ", nodes), func() bool {
		return r.controller() != wire.NoNode && !slices.ContainsFunc(r.running(), func(c *Coord) bool {
			stale := slices.ContainsFunc(c.Status().Members.Voters, func(p raft.Peer) bool { return wire.UUID(p.Incarnation) != r.dirs[wire.NodeID(p.ID)] })
			return stale || !slices.Equal(c.Voters(), nodes) || !bytes.Equal(state(c.Image()), state(r.coords[r.controller()].Image()))
		})
	})
}
