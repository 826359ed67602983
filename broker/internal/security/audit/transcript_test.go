package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/script"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// origin is the broker that serves the clients of a transcript. Brokers 1 to 3 can hold its copies.
const origin = 4

// TestTranscripts plays the files in testdata against the trails of four brokers. The commands are:
//
//	read USER              read an audited topic at broker 4, whose fsync is slower than the copies
//	stall N..., resume N   pause brokers, whose requests then wait, and let them go on
//	fail N..., repair N    fail the requests to brokers at once, and stop that
//	controller up|down     whether brokers can commit to the metadata
//	restart N [disk=lost]  cut a broker's power and start it again, perhaps with an empty disk
//	advance DURATION
//	state                  print the users whose reads are committed, and the copies that the brokers hold
func TestTranscripts(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("there are no transcripts")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			tr := &transcript{Host: nodetest.New(t), t: t}
			for node := wire.NodeID(1); node <= origin; node++ {
				tr.start(node, tr.emptyDisk())
			}
			script.Run(t, file, tr.exec)
		})
	}
}

// A transcript takes only the metadata and the clock from its host.
type transcript struct {
	*nodetest.Host
	t            *testing.T
	brokers      [origin + 1]process // by node, from 1
	noController bool
	image        *coord.Image // that the brokers were last told of
	lines        []string     // since the last command
}

// A process is one run of a broker.
type process struct {
	*Trail
	stalled, failing bool
	requests         []func() // that are held back
}

func (tr *transcript) exec(c *script.Command) string {
	switch c.Name {
	case "read":
		tr.read(c.Args[0])
	case "stall", "resume", "fail", "repair":
		for _, arg := range c.Args {
			p := &tr.brokers[tr.node(arg)]
			held := p.requests
			p.stalled, p.failing, p.requests = c.Name == "stall", c.Name == "fail", nil
			for _, serve := range held {
				serve()
			}
		}
	case "controller":
		tr.noController = c.Args[0] == "down"
	case "restart":
		node := tr.node(c.Args[0])
		disk := tr.brokers[node].FS.(*vfs.MemFS).Crash(vfs.CrashNone)
		if c.Key("disk", "") == "lost" {
			disk = tr.emptyDisk()
		}
		tr.start(node, disk)
	case "advance":
		d, err := time.ParseDuration(c.Args[0])
		tr.Must(err)
		const step = 10 * time.Millisecond
		for range d / step {
			tr.Step(step)
			tr.settle()
		}
	case "state":
		tr.printState()
	default:
		tr.t.Fatalf("line %d: unknown command %s", c.Line, c.Name)
	}
	tr.settle()
	lines := tr.lines
	tr.lines = nil
	return strings.Join(lines, "\n")
}

func (tr *transcript) printf(format string, args ...any) {
	tr.lines = append(tr.lines, fmt.Sprintf(format, args...))
}

func (tr *transcript) node(text string) wire.NodeID {
	n, err := strconv.Atoi(text)
	tr.Must(err)
	return wire.NodeID(n)
}

func (tr *transcript) emptyDisk() *vfs.MemFS {
	disk := vfs.NewMemFS(1)
	tr.Must(disk.Mkdir("a"))
	tr.Must(disk.SyncDir("."))
	return disk
}

// start replaces a broker's process. The old one's work never runs again.
func (tr *transcript) start(node wire.NodeID, disk *vfs.MemFS) {
	incarnation := tr.NewID()
	if node != 1 { // the host has that registration
		r, previous := tr.Coord.Image().Broker(1).Registration, int64(0)
		r.Node, r.Incarnation, r.Listeners, r.Dirs = node, incarnation, nil, []coord.BrokerDir{{ID: tr.NewID()}}
		if old := tr.Coord.Image().Broker(node); old != nil {
			previous = old.Epoch
		}
		tr.Must(tr.Submit(coord.RegisterBroker{Registration: r, Previous: previous}))
		tr.Must(tr.Submit(coord.UnfenceBroker{Node: node, Epoch: tr.Coord.Image().Broker(node).Epoch}))
	}
	trail := New(Config{
		Node: node, Incarnation: incarnation, FS: disk, Dir: "a", Peers: tr, Work: work.NewSet(tr.Now, tr.Log), Log: tr.Log,
		Image: tr.Coord.Image, Barrier: tr.Node.Barrier, Submit: tr.submit, Now: tr.Now, NewID: tr.NewID,
	})
	tr.Must(trail.Recover())
	tr.brokers[node] = process{Trail: trail}
}

// settle runs all work that needs no time to pass, and tells the brokers of new metadata.
func (tr *transcript) settle() {
	for worked := true; worked; {
		tr.Settle()
		image := tr.Coord.Image()
		changed := image != tr.image
		tr.image, worked = image, false
		for _, p := range tr.brokers[1:] {
			if changed {
				p.Changed(image)
			}
			worked = !p.stalled && p.Work.Drain() || worked
		}
	}
}

func (tr *transcript) read(user string) {
	trail := tr.brokers[origin].Trail
	if trail.Behind() {
		tr.printf("%s: refused", user)
		return
	}
	disk := trail.FS.(*vfs.MemFS)
	disk.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpSync {
			for _, p := range tr.brokers[1:origin] {
				p.Work.Drain()
			}
			tr.printf("broker %d: fsync", origin)
		}
		return nil
	})
	who := &admission.Caller{Principal: user, Gate: new(transport.Gate)}
	trail.Access(who, dataplane.Access{Op: wire.OpRead, Topic: "orders"})
	who.Gate.Then(func(err error) {
		if err != nil {
			tr.printf("%s: gets no records", user)
		} else {
			tr.printf("%s: gets the records", user)
		}
	})
	trail.sync()
	disk.BeforeOp(nil)
}

// submit passes on the commits of batches. It drops the appender's commands, so the records stay in the metadata.
func (tr *transcript) submit(cmd coord.Command, done func(coord.Result, error)) {
	switch _, isBatch := cmd.(coord.As); {
	case !isBatch:
	case tr.noController:
		noController(cmd, done)
	default:
		tr.Coord.Submit(cmd, func(r coord.Result, err error) {
			if err != nil {
				tr.printf("metadata: refuses a commit with %v", wire.CodeOf(err))
			}
			done(r, err)
		})
	}
}

// Call serves a request to a broker, and prints the events that it brings there.
func (tr *transcript) Call(to wire.NodeID, ch peernet.Channel, req, resp wire.Message, done func(error)) {
	p := &tr.brokers[to]
	if p.stalled {
		p.requests = append(p.requests, func() { tr.Call(to, ch, req, resp, done) })
		return
	}
	if p.failing {
		done(wire.CodeTimeout)
		return
	}
	before := tr.copiesAt(p.Trail)
	report := func(how string) func(error) {
		return func(err error) {
			if added := slices.DeleteFunc(tr.copiesAt(p.Trail), func(user string) bool { return slices.Contains(before, user) }); len(added) > 0 {
				tr.printf("broker %d: %s %v", to, how, added)
			}
			done(err)
		}
	}
	switch req := req.(type) {
	case *peer.CopyAuditRequest:
		p.StoreCopies(req, replyInto(resp.(*peer.CopyAuditResponse), report("copies")))
	case *peer.ResendAuditRequest:
		p.ReplaceCopy(req, replyInto(resp.(*peer.ResendAuditResponse), report("is resent")))
	case *peer.FindAuditRequest:
		p.FindCopy(req, replyInto(resp.(*peer.FindAuditResponse), done))
	}
}

// copiesAt returns the users in a broker's copies.
func (tr *transcript) copiesAt(trail *Trail) (users []string) {
	disk := trail.FS.(*vfs.MemFS).Clone() // reading a file flushes it
	for _, c := range trail.copies.copies {
		file, _ := readFile(disk, trail.fileOfCopy(c.copyID))
		lines, _ := decodeFile(trail.seedOf(c.batchID), file)
		for _, l := range lines {
			users = append(users, tr.userOf(l.text))
		}
	}
	return users
}

func (tr *transcript) userOf(line []byte) string {
	var r wire.AuditRecord
	tr.Must(json.Unmarshal(line, &r))
	if r.Action != "read" {
		return r.Action
	}
	return r.Principal
}

func (tr *transcript) printState() {
	var committed, copies []string
	for item := range tr.Coord.Image().Items(coord.AuditTable, "") {
		for line := range bytes.Lines(item.Value) {
			committed = append(committed, tr.userOf(line))
		}
	}
	for _, p := range tr.brokers[1:] {
		if users := tr.copiesAt(p.Trail); len(users) > 0 {
			copies = append(copies, fmt.Sprintf("broker %d holds %v", p.Node, users))
		}
	}
	tr.printf("committed %v; %s", committed, cmp.Or(strings.Join(copies, ", "), "no copies"))
}
