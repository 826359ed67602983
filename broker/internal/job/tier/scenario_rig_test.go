package tier

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A refusingStore fails one kind of request.
type refusingStore struct {
	objstore.Store
	refused string // "deletions", or the suffix of the keys that cannot be written
}

var errRefused = errors.New("the store refuses")

func (s *refusingStore) Put(ctx context.Context, key string, r io.Reader) error {
	if path.Ext(key) == s.refused {
		return errRefused
	}
	return s.Store.Put(ctx, key, r)
}

func (s *refusingStore) Delete(ctx context.Context, key string) error {
	if s.refused == "deletions" {
		return errRefused
	}
	return s.Store.Delete(ctx, key)
}

// A scenario is the leader of one tiered partition, with real metadata, log and store.
type scenario struct {
	*nodetest.Host
	t     *testing.T
	tier  *Tier
	store refusingStore
	id    wire.PartitionID

	backup             bool
	committed, settled wire.Offset
	stalls             bool     // commits wait in stalled
	stalled            []func() // oldest first
}

func newScenario(t *testing.T, h *nodetest.Host, store objstore.Store, settings string) *scenario {
	s := &scenario{Host: h, t: t, store: refusingStore{store, "nothing"}, settled: math.MaxInt64}
	s.id = h.Create("t", strings.Fields("tier=on "+settings)...).ID()
	s.tier = New(Config{
		Store: &s.store, Work: h.Work, Now: h.Now, NewID: h.NewID, Uploads: 1, CacheBytes: 64 << 20,
		Image: h.Node.Image, Replica: h.Set.Replica, Watch: h.Set.Watch(), Submit: s.submit, Barrier: h.Node.Barrier,
		IsController:  func() bool { return true },
		Report:        func(_ wire.PartitionID, err error) { t.Log("report:", err) },
		PurgeDue:      func(wire.PartitionID) wire.Offset { return 0 },
		RetentionHeld: func() bool { return s.backup },
		Committed:     func(*coord.Topic, int32, wire.Offset) wire.Offset { return s.committed },
		Settled:       func(wire.PartitionID) wire.Offset { return s.settled },
	})
	s.tier.pageObjects = 2
	s.pass(time.Second)
	return s
}

// play runs a transcript. A line is a command of scenario.do, which takes ten seconds,
// and optionally "=>" and the state that must follow.
func play(t *testing.T, settings, transcript string) {
	t.Helper()
	h := nodetest.New(t)
	files, err := objstore.Open(objstore.Config{URL: "file:///tier", FS: vfs.NewMemFS(1)})
	h.Must(err)
	s := newScenario(t, h, files, settings)
	for line := range strings.Lines(transcript) {
		step, _, _ := strings.Cut(line, "#")
		command, want, checked := strings.Cut(step, "=>")
		verb, arg, _ := strings.Cut(strings.TrimSpace(command), " ")
		if verb == "" {
			continue
		}
		err := s.do(verb, arg)
		s.pass(10 * time.Second)
		got := s.state()
		if err != nil {
			got = "refused, " + got
		}
		if (checked || err != nil) && got != strings.TrimSpace(want) {
			t.Fatalf("%s\ngot %s (error: %v)", strings.TrimSpace(line), got, err)
		}
	}
}

func (s *scenario) pass(d time.Duration) {
	for ; d > 0; d -= time.Second {
		s.tier.Changed(s.Node.ID(), s.Node.Image())
		s.Advance(time.Second)
	}
}

func (s *scenario) submit(cmd coord.Command, done func(coord.Result, error)) {
	if s.stalls {
		s.stalled = append(s.stalled, func() { s.Node.Submit(cmd, done) })
		return
	}
	s.Node.Submit(cmd, done)
}

func (s *scenario) do(verb, arg string) error {
	p := s.Set.Replica(s.id)
	n, _ := strconv.Atoi(arg)
	switch verb {
	case "write": // so many records of 1 kB
		s.write(p, n)
	case "segment": // likewise, and roll
		s.write(p, n)
		return s.Wait(func(done func(error)) { p.Maintain(func(l *storage.Log, _ mem.Now) error { return l.Roll() }, done) })
	case "wait":
		d, err := time.ParseDuration(arg)
		s.pass(d)
		return err
	case "set":
		return s.Submit(coord.AlterTopic{Request: s.NewID(), ID: s.id.Topic, Set: nodetest.Settings(arg)})
	case "trim":
		return s.Wait(func(done func(error)) { s.tier.Trim(p, wire.Offset(n), func(_ wire.Offset, err error) { done(err) }) })
	case "refuse":
		s.store.refused = arg
	case "backup":
		s.backup = arg == "begins"
	case "consume": // by the backlog groups
		s.committed = wire.Offset(n)
		s.Set.Notify(p)
	case "settle":
		s.settled = wire.Offset(n)
	case "stall":
		s.stalls = true
	case "deliver": // the oldest stalled commit
		s.stalled[0]()
		s.stalled = s.stalled[1:]
	case "elect": // on one node, a change of the mirror role is the plainest way to a new leader epoch
		return s.Submit(coord.MirrorTopic{ID: s.id.Topic, Link: coord.Op{Table: "test", Key: "link"}})
	case "prepare-rewind":
		_, err := s.prepareRewind(wire.Offset(n))
		return err
	case "rewind":
		op, err := s.prepareRewind(wire.Offset(n))
		s.Must(err)
		link := coord.Op{Table: "test", Key: "link"}
		return s.Submit(coord.MirrorTopic{ID: s.id.Topic, Rewind: []wire.Offset{wire.Offset(n)}, If: []coord.Op{op}, Link: link})
	default:
		s.t.Fatalf("there is no command %q", verb)
	}
	return nil
}

func (s *scenario) write(p *repl.Partition, records int) {
	for range records {
		s.Append(p, "k="+strings.Repeat("v", 900))
	}
}

func (s *scenario) prepareRewind(fork wire.Offset) (op coord.Op, err error) {
	err = s.Wait(func(done func(error)) {
		s.Work.NewQueue("a rewind", 1, 16).NewGroup().Go(func(co *task.Coro) (err error) {
			op, err = s.tier.Rewind(co, s.id, fork, nil)
			return err
		}, done)
	})
	return op, err
}

// state gives the offsets of the local log and of the pointer, and the first offset of each
// data object in the store. It fails the test unless the pointer's records can be read.
func (s *scenario) state() string {
	v := s.Set.Replica(s.id).View()
	ptr, _ := lookup(s.Node.Image(), s.id)
	if ptr.manifest.key != "" {
		s.checkTree(ptr.manifest)
	}
	text := fmt.Sprintf("local %d..%d, remote %d..%d, objects %v", v.Start, v.End, ptr.start, ptr.next(), s.objects("data/"))
	if saved := s.objects("quarantine/"); saved != nil {
		text += fmt.Sprint(", quarantine ", saved)
	}
	return text
}

func (s *scenario) checkTree(r ref) {
	if r.kind == kindBlock {
		_, err := s.tier.get(r)
		s.Must(err)
		return
	}
	n, err := s.tier.getNode(r)
	s.Must(err)
	for _, child := range n.children {
		s.checkTree(child)
	}
}

func (s *scenario) objects(prefix string) (bases []wire.Offset) {
	for o, err := range s.store.List(s.t.Context(), prefix) {
		s.Must(err)
		if hasSuffix(o.Key, ".log") {
			name, _ := parseKey(o.Key)
			bases = append(bases, name.base)
		}
	}
	return bases
}
