package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// A site has real metadata and the real reconciler of its mirror "m". Its logs, fetcher,
// checkpointer and transactions are a model, which only the steps of a transcript change.
type site struct {
	*nodetest.Host
	name       string
	other      *site
	host       *host.Host
	reconciler *Reconciler
	changes    *[]string // of both sites, during a step

	logs       map[string][]wire.Batch // of the topics' only partitions
	taken      map[string]wire.Offset  // of delay topics
	txn        *wire.TxnDescription    // open in "orders"
	down       bool
	denies     bool   // changes by the other site's mirror
	hides      bool   // txn from that mirror
	leaderless string // a topic whose leader is being elected
}

// play runs a transcript whose lines begin with a site. East has the topic "orders" with the record "a".
// Each step returns the changes that it has caused, or its error.
func play(t *testing.T, transcript string) {
	t.Helper()
	var changes []string
	east, west := newSite(t, "east", &changes), newSite(t, "west", &changes)
	east.other, west.other = west, east
	east.Create("orders")
	east.do("write", "orders a")
	nodetest.Play(t, transcript, func(name, step string) string {
		changes = nil
		verb, arg, _ := strings.Cut(step, " ")
		if err := map[string]*site{"east": east, "west": west}[name].do(verb, arg); err != nil {
			changes = append(changes, err.Error())
		}
		return strings.Join(changes, "; ")
	})
}

func newSite(t *testing.T, name string, changes *[]string) *site {
	s := &site{Host: nodetest.New(t), name: name, changes: changes, logs: map[string][]wire.Batch{}, taken: map[string]wire.Offset{}}
	if name == "west" { // so that its ids differ from east's
		for range 1000 {
			s.NewID()
		}
	}
	s.Must(s.Submit(coord.CreateInternalTopic{ID: coord.TransactionsTopic, Partitions: 1}))
	s.host = host.New(host.Config{
		Node: 1, Cluster: wire.UUID{name[0]}, Work: s.Work, Wheel: s.Work.Wheel(), Now: s.Now, Image: s.Node.Image, Barrier: s.Node.Barrier,
		Controller: func() wire.NodeID { return 1 }, Submit: s.submit, Net: s, Trail: new(audit.Trail),
		Tier:         &tier.Tier{Config: tier.Config{Image: s.Node.Image}},
		Dial:         func(_ string, _ rpc.DialOptions, done func(peernet.Conn, error)) { done(s.other, nil) },
		StateChanged: func(string, wire.MirrorState, string) {},
	})
	return s
}

func (s *site) note(format string, args ...any) {
	*s.changes = append(*s.changes, fmt.Sprintf(format, args...))
}

func (s *site) do(verb, arg string) error {
	topic, value, _ := strings.Cut(arg, " ")
	d, _ := time.ParseDuration(arg)
	rec, _ := meta.Find(s.Node.Image(), "m")
	actions := map[string]wire.MirrorAction{"mirror": wire.MirrorCreate, "promote": wire.MirrorPromote, "force": wire.MirrorForcePromote, "resume": wire.MirrorResume}
	switch verb {
	case "mirror", "promote", "force", "resume":
		return s.command(actions[verb], arg == "--failback")
	case "round":
		return s.round(rec)
	case "delay-topic":
		return s.Submit(coord.CreateTopic{Name: topic, Partitions: 1, Settings: []wire.Setting{{Key: "delay.target", Value: "orders"}}})
	case "set":
		key, setting, _ := strings.Cut(value, "=")
		return s.Submit(coord.AlterTopic{Request: s.NewID(), ID: s.Node.Image().Topic(topic).ID, Set: []wire.Setting{{Key: key, Value: setting}}})
	case "delete":
		return s.Submit(coord.DeleteTopic{ID: s.Node.Image().Topic(topic).ID})
	case "undelete":
		return s.Submit(coord.UndeleteTopic{Name: topic})
	case "write":
		return s.write(topic, value)
	case "marker": // or a record that a slow leader accepts despite the seal
		s.logs[topic] = append(s.logs[topic], nil)
	case "take": // the delay coordinator has all records of a delay topic
		if s.Node.Image().Topic("orders").Config.Mirror != coord.MirrorSealed {
			s.taken[topic] = wire.Offset(len(s.logs[topic]))
		}
	case "copy": // the fetcher catches up
		s.logs["orders"] = slices.Clone(s.other.logs["orders"])
	case "read":
		for _, b := range s.logs["orders"] {
			s.note("%c", b[len(b)-2])
		}
	case "begin": // with a time-out
		s.txn = &wire.TxnDescription{Producer: wire.TxnProducer{TxnID: "pay"}, State: wire.TxnOpen, TimeoutMillis: uint32(d.Milliseconds()),
			Partitions: []wire.PartitionID{{Topic: s.Node.Image().Topic("orders").ID}}}
	case "hide": // the open transaction from the mirror's user
		s.hides = true
	case "down", "up":
		s.down = verb == "down"
	case "depose": // the leader of a topic
		s.leaderless = topic
	case "elect": // a leader that has trimmed nothing
		s.taken[topic], s.leaderless = 0, ""
	case "deny":
		s.denies = true
	case "restart": // of the controller
		s.reconciler = nil
	case "wait":
		s.pass(d)
	default:
		return fmt.Errorf("unknown verb %q", verb)
	}
	return nil
}

func (s *site) pass(d time.Duration) {
	for _, s := range []*site{s, s.other} {
		if s.Step(d); s.txn != nil {
			s.txn.AgeMillis += d.Milliseconds()
		}
	}
}

func (s *site) write(topic, value string) error {
	t := s.Node.Image().Topic(topic)
	if t.Config.Mirror != coord.MirrorNone {
		return wire.CodeReadOnly
	}
	b := s.Batch(wire.PartitionID{}, "="+value)
	b.Stamp(wire.Offset(len(s.logs[topic])), 0, 0, false)
	s.logs[topic] = append(s.logs[topic], b)
	return nil
}

// command is an operator's, with the check that precedes it.
func (s *site) command(action wire.MirrorAction, failback bool) (err error) {
	spec := wire.MirrorSpec{Name: "m", Source: []string{s.other.name + ":1"}, Topics: []string{"orders"}, Failback: failback}
	done := false
	s.host.Request(func(outcome error) { err, done = outcome, true }, func(co *task.Coro) error {
		rec, _, err := meta.Altered(s.Node.Image(), &wire.AlterMirrorRequest{Action: action, Spec: spec, Request: s.NewID()}, nil)
		if err == nil && (action == wire.MirrorCreate || action == wire.MirrorPromote) {
			err = CheckSource(co, s.host, &rec)
		}
		if err != nil {
			return err
		}
		return s.host.Commit(co, s.submit, coord.Put{Ops: []coord.Op{rec.Op()}})
	})
	for !done {
		s.pass(time.Millisecond)
	}
	return err
}

// round runs one, and returns its problem.
func (s *site) round(rec meta.Record) error {
	if s.reconciler == nil || s.reconciler.in.Version != rec.Version {
		s.reconciler = New(upstream.NewInstance(s.host, rec))
	}
	m := s.reconciler
	m.dueAt = 0
	for s.host.Post(m.Tick); ; {
		if s.pass(time.Millisecond); !m.busy {
			break
		}
	}
	if m.Problem != "" {
		return fmt.Errorf("problem: %s", m.Problem)
	}
	return nil
}

// submit notes the commands that change the mirror's stage or a topic.
func (s *site) submit(cmd coord.Command, done func(coord.Result, error)) {
	before := s.Node.Image()
	s.Node.Submit(cmd, func(r coord.Result, err error) {
		after := s.Node.Image()
		for t := range after.AllTopics() {
			role := valueOf(t.Config.Settings(), coord.KeyMirrorRole)
			if old := before.Topic(t.Name); !t.Internal() && !t.Trashed() && (old == nil || old.Config.Mirror != t.Config.Mirror) {
				s.note("%s/%s: %s", s.name, t.Name, map[string]string{"target": "copy", "sealed": "sealed", "none": "writable"}[cmp.Or(role, "none")])
			}
		}
		if c, ok := cmd.(coord.MirrorTopic); ok && err == nil && len(c.Rewind) > 0 {
			s.logs["orders"] = s.logs["orders"][:c.Rewind[0]]
			s.note("void from %d", c.Rewind[0])
		}
		old, _ := meta.Find(before, "m")
		if rec, _ := meta.Find(after, "m"); rec.Version != old.Version {
			s.note("%s", strings.TrimSuffix(string(rec.Stage())+": "+rec.Failure, ": "))
		}
		done(r, err)
	})
}

// Call serves the site's own reconciler.
func (s *site) Call(_ wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	done(s.respond(req, resp))
}

// GoBuf serves the other site's reconciler.
func (s *site) GoBuf(req, resp wire.Message, done func(*mem.Buf, error)) {
	switch q, alters := req.(*wire.AlterTopicRequest); {
	case s.down:
		done(nil, wire.ErrConnLost)
	case s.denies && (alters && !q.ValidateOnly || req.API() == wire.APIAbortTxn):
		done(nil, wire.CodeDenied)
	case alters && !q.ValidateOnly:
		s.submit(coord.AlterTopic{ID: s.Node.Image().Topic(q.Name).ID, Set: q.Set}, func(_ coord.Result, err error) { done(nil, err) })
	default:
		done(nil, s.respond(req, resp))
	}
}

func (s *site) Hello() wire.HelloResponse {
	return wire.HelloResponse{Cluster: s.host.Cluster, Software: build.Software()}
}

func (s *site) Close() {}

func (s *site) respond(req, resp wire.Message) error {
	image := s.Node.Image()
	switch resp := resp.(type) {
	case *wire.MetadataResponse:
		resp.Nodes = []wire.NodeAddr{{ID: 1, Addr: s.name + ":1"}}
		for t := range image.AllTopics() {
			if q := req.(*wire.MetadataRequest); !t.Internal() && (q.All || slices.Contains(q.Topics, t.Name)) && !t.Trashed() {
				resp.Topics = append(resp.Topics, wire.TopicMeta{Name: t.Name, ID: t.ID, Partitions: []wire.PartitionMeta{{Leader: 1}}})
			}
		}
	case *wire.DescribeTopicsResponse:
		t := image.Topic(req.(*wire.DescribeTopicsRequest).Topics[0])
		if t == nil {
			return wire.CodeUnknownTopic
		}
		resp.Topics = []wire.TopicDescription{{Name: t.Name, ID: t.ID, Settings: t.Config.Settings(),
			Partitions: []wire.PartitionDescription{{Start: s.taken[t.Name], End: wire.Offset(len(s.logs[t.Name]))}}}}
		if t.Name == s.leaderless {
			resp.Topics[0].Partitions[0] = wire.PartitionDescription{Code: wire.CodeNotLeader}
		}
	case *wire.ListOffsetsResponse:
		resp.Results = []wire.OffsetResult{{Offset: wire.Offset(len(s.logs["orders"]))}}
		if s.txn != nil && req.(*wire.ListOffsetsRequest).ReadCommitted { // it has the last record
			resp.Results[0].Offset--
		}
	case *wire.FetchResponse:
		log, from := s.logs["orders"], req.(*wire.FetchRequest).Partitions[0].Offset
		resp.Partitions = []wire.FetchResult{{End: wire.Offset(len(log)), Data: slices.Concat(log[max(from, 0):]...)}}
	case *wire.DescribeMirrorsResponse:
		resp.Mirrors = s.progress()
	case *wire.FindCoordinatorResponse:
		if req.(*wire.FindCoordinatorRequest).Kind == wire.TxnCoordinator {
			resp.Shards = []wire.ShardLeader{{Addr: s.name + ":1"}}
		}
	case *wire.ListTxnsResponse:
		if s.txn != nil && !s.hides {
			resp.Txns = []wire.TxnDescription{*s.txn}
		}
	case *wire.AbortTxnResponse:
		s.txn = nil
		s.note("%s aborts", s.name)
	case *peer.FinalPartitionsResponse:
		if s.txn == nil {
			resp.Epochs = map[int32]wire.Epoch{0: image.Topic("orders").States[0].LeaderEpoch}
		}
	case *wire.ManageResponse: // it has no group settings, protections or hidden topics
		*resp = *manageapi.Response(nil)
	case *wire.AlterTopicResponse, *wire.ListPartitionsResponse, *wire.ListGroupsResponse:
	default:
		return wire.CodeUnsupported
	}
	return nil
}

// progress is what the fetcher and the checkpointer would report.
func (s *site) progress() []wire.MirrorStatus {
	rec, exists := meta.Find(s.Node.Image(), "m")
	status := wire.MirrorStatus{State: rec.State, Version: rec.Version, SourceCluster: rec.SourceCluster, Forced: rec.Forced}
	for _, l := range meta.LinksOf(s.Node.Image(), "m") {
		p, source := l.UnknownProgress(0), s.other
		if s.leaderless != l.Topic.Name {
			p.End, p.Forked = wire.Offset(len(s.logs["orders"])), rec.Ended()
		}
		original := source.Node.Image().Topic("orders")
		p.Drained = original != nil && original.Config.Mirror == coord.MirrorSealed && source.txn == nil && len(source.logs["orders"]) == int(p.End)
		if l.Promoted() {
			p.End = l.Forks[0]
		}
		status.Partitions = append(status.Partitions, p)
	}
	if !exists {
		return nil
	}
	return []wire.MirrorStatus{status}
}
