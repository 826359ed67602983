package clustersim

import (
	"bytes"
	"errors"
	"io"
	"math"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A staleRecovery recovers the quorum from a broker that disagrees with the object store
// or with another survivor. The store fails at random.
type staleRecovery struct {
	scenario
	store  *objectStore
	chosen *node
	lost   []*node
	writes uint32
}

var staleRecoveries = []func(*staleRecovery){
	(*staleRecovery).oldVotersDelete, (*staleRecovery).directoriesPutBack,
	(*staleRecovery).missedTiering, (*staleRecovery).missedLeader,
}

func TestStaleRecovery(t *testing.T) {
	testenv.Medium(t)
	runDisasters(t, max(*disasterSeeds, uint64(len(staleRecoveries))), runStaleRecovery)
}

func runStaleRecovery(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	h := &history{c: c, refused: map[batchID]bool{}}
	s := &staleRecovery{scenario: scenario{c, &producer{history: h}}, store: c.addObjectStore()}
	return c.play(func() {
		c.found(3, 3)
		c.await("the topic", func(done func()) {
			c.createTopic("t", 1, []string{"local.retention.age=1s"}, func(id wire.TopicID) { h.id.Topic = id; done() })
		})
		s.faults.forfeited, s.chosen = h.id.Topic, c.anyNode("disaster")
		s.lost = []*node{s.after(s.chosen, 1), s.after(s.chosen, 2)}
		staleRecoveries[seed%uint64(len(staleRecoveries))](s)
		s.replace(s.lost...)
	})
}

func (s *staleRecovery) ask(req, resp wire.Message) {
	s.await("an admin request", func(done func()) {
		s.newClient().insist(req, resp, func(err error) { s.expect(err); done() })
	})
}

func (s *staleRecovery) enableTiering() {
	req := &wire.AlterTopicRequest{Action: wire.TopicConfigure, Name: "t", Set: []wire.Setting{{Key: "tier", Value: "on"}}}
	s.ask(req, new(wire.AlterTopicResponse))
}

func (s *staleRecovery) leaderView() *repl.View {
	return s.losses.leaderOf(s.state()).view(s.producer.id)
}

func (s *staleRecovery) writeSome() {
	s.pass(3 * time.Second) // a write is not retried, so the roles must have settled
	s.within(time.Minute, "a leader", func() bool { v := s.leaderView(); return v != nil && v.Ready() })
	for range 1 + s.Rand("disaster").IntN(4) {
		s.writes++
		s.write(s.writes, wire.AcksAll)
	}
}

func (s *staleRecovery) upload() {
	s.writeSome()
	s.within(time.Minute, "an upload", func() bool { v := s.leaderView(); return v != nil && v.Start == v.End })
}

func (s *staleRecovery) crashAll() {
	for _, n := range s.nodes {
		if n.process != nil {
			n.crash(false)
		}
	}
}

func (s *staleRecovery) read() []byte {
	reader := tiering{records: records{c: s.cluster}}
	return slices.Concat(reader.fetchAll(s.producer.id)...)
}

func (s *staleRecovery) wantLog(want []byte) {
	if got := s.read(); !bytes.Equal(got, want) {
		s.Violate("after the recovery the log has %d bytes that differ from its earlier %d", len(got), len(want))
	}
}

// recoverBehindUploads recovers from a broker that has missed a change and an upload, and returns the log.
func (s *staleRecovery) recoverBehindUploads(change func()) []byte {
	s.chosen.crash(false)
	change()
	s.upload()
	want := s.read()
	s.crashAll()
	s.recoverOn(s.chosen, s.lost...)
	s.wantLog(want)
	return want
}

func (s *staleRecovery) missedTiering() {
	s.writeSome()
	s.recoverBehindUploads(s.enableTiering)
	s.upload()
}

func (s *staleRecovery) oldVotersDelete() {
	s.enableTiering()
	s.upload()
	want := s.recoverBehindUploads(func() {})
	s.crashAll()
	for _, n := range s.lost {
		n.start()
	}
	s.ask(&wire.DeleteTopicRequest{Request: s.newID(), ID: s.producer.id.Topic}, new(wire.DeleteTopicResponse))
	s.pass(3 * time.Second)
	s.crashAll()
	s.chosen.start()
	s.wantLog(want)
}

func (s *staleRecovery) directoriesPutBack() {
	s.enableTiering()
	s.upload()
	want, uploaded := s.read(), s.leaderView().End
	var copies []*vfs.MemFS
	for _, n := range s.nodes {
		copies = append(copies, n.fs.Clone())
	}
	image, committed := s.image, s.invariants.committed[s.producer.id]
	s.upload()
	s.crashAll()
	s.image, s.invariants.committed[s.producer.id], s.store.downUntil = image, committed, math.MaxInt64
	for i, n := range s.nodes {
		n.fs = copies[i]
		s.expect(storage.ReplaceFile(n.fs, dataDir+"/restored", nil))
		n.start()
	}
	s.writeSome()
	s.pass(time.Second)
	for _, b := range s.logs.readLog(s.producer.id) {
		if b.BaseOffset() >= uploaded {
			want = append(want, b...)
		}
	}
	s.crashAll()
	s.store.downUntil = 0
	s.recoverOn(s.chosen, s.lost...)
	s.pass(10 * time.Second) // until the leader has adopted the store's manifest
	s.wantLog(want)
}

// The metadata cannot tell that the newest epoch was abandoned, so its log wins.
func (s *staleRecovery) missedLeader() {
	first, brief, other := s.addNode(), s.addNode(), s.addNode()
	s.within(10*time.Second, "they serve", func() bool { return first.serving() && brief.serving() && other.serving() })
	s.move(first.id, brief.id, other.id)
	s.pass(time.Second)
	s.chosen.crash(false)
	s.pass(3 * time.Second)
	s.abandonEpoch()
	committed := s.logs.readLog(s.producer.id)
	s.crashAll()
	s.recoverOn(s.chosen, s.lost...)
	for _, n := range []*node{first, brief, other} {
		n.start()
	}
	s.within(time.Minute, "all are in sync", func() bool { return s.state().LossEpoch > 0 && len(s.state().ISR) == 3 })
	kept := append(s.read(), s.readFolder(first, dataDir+"/quarantine")...)
	for _, b := range committed {
		if !bytes.Contains(kept, b) {
			s.Violate("the committed offset %d is neither in the log nor in quarantine", b.BaseOffset())
		}
	}
}

// readFolder returns the content of all files under dir.
func (s scenario) readFolder(n *node, dir string) (all []byte) {
	entries, err := n.fs.ReadDir(dir)
	s.expect(err)
	for _, e := range entries {
		name := path.Join(dir, e.Name)
		if e.Dir {
			all = append(all, s.readFolder(n, name)...)
			continue
		}
		f, err := n.fs.Open(name, vfs.Read)
		s.expect(err)
		content, err := io.ReadAll(io.NewSectionReader(f, 0, e.Size))
		s.expect(errors.Join(err, f.Close()))
		all = append(all, content...)
	}
	return all
}
