package integration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// An upgradeRig is a cluster of real processes with logins, each of which runs the binary in
// TERALOG_RELEASE or the one in TERALOG_TEST_BINARY. They all begin with the release.
type upgradeRig struct {
	t                *testing.T
	ctx              context.Context
	dir              string
	release, current string
	nodes            []*brokerProcess // from node 1
	admin            *client.Client
	names            int
}

// A brokerProcess keeps its addresses and its directory across restarts.
type brokerProcess struct {
	*launch.Process
	listen, kafka, http string
	args                []string
	log                 string
}

// Halfway through an upgrade, these nodes run the current build and the release.
const newNode, oldNode wire.NodeID = 1, 3

var superuser = &wire.Credentials{User: "admin", Password: canary}

func startRelease(t *testing.T, size int) *upgradeRig {
	r := &upgradeRig{t: t, release: os.Getenv("TERALOG_RELEASE"), current: os.Getenv("TERALOG_TEST_BINARY")}
	if r.release == "" || r.current == "" {
		t.Skip("TERALOG_RELEASE and TERALOG_TEST_BINARY do not name a released and a current binary")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	t.Cleanup(cancel)
	r.ctx, r.dir = ctx, t.TempDir()
	password := testca.Write(t, r.dir, "password", []byte(canary+"\n"), 0o600)
	var peers, servers []string
	for id := 1; id <= size; id++ {
		peers = append(peers, fmt.Sprintf("%d@%s", id, launch.Address(0, id)))
	}
	t.Cleanup(r.stop)
	for id := 1; id <= size; id++ {
		n := &brokerProcess{listen: launch.Address(0, id), kafka: launch.Address(0, id), http: launch.Address(0, id)}
		n.log = filepath.Join(r.dir, fmt.Sprint(id, ".log"))
		n.args = []string{
			"serve", "--node", fmt.Sprint(id), "--peers", strings.Join(peers, ","), "--data-dir", filepath.Join(r.dir, fmt.Sprint(id)),
			"--listen", n.listen, "--kafka-listen", n.kafka, "--http", n.http, "--http-pprof",
			"--auth", "scram", "--admin-password-file", password, "--allow-insecure-auth",
			"--tier-url", "file://" + filepath.Join(r.dir, "tier"), "--reserve", "0",
			"--keep-slow-brokers", "--failure-timeout", "5s", // a busy machine must move no leader
		}
		r.launch(n, r.release)
		r.nodes, servers = append(r.nodes, n), append(servers, n.listen)
	}
	for _, n := range r.nodes {
		r.ok(n.AwaitReady(ctx))
	}
	r.await("the superuser exists", func() error {
		conn, err := rpc.Dial(ctx, &net.Dialer{}, servers[0], rpc.DialOptions{Credentials: superuser})
		if err == nil {
			conn.Close()
		}
		return err
	})
	var err error
	r.admin, err = client.New(client.Options{Servers: servers, Credentials: superuser})
	r.ok(err)
	t.Cleanup(func() { r.admin.Close() })
	r.settle()
	for _, kind := range coordinatorKinds {
		r.await("the coordinators exist", func() error {
			return r.call(1, &wire.FindCoordinatorRequest{Kind: kind, Create: true}, new(wire.FindCoordinatorResponse))
		})
	}
	r.settle()
	return r
}

var coordinatorKinds = []wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator, wire.DelayCoordinator}

func (r *upgradeRig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// await repeats check until it succeeds.
func (r *upgradeRig) await(what string, check func() error) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, 2*time.Minute)
	defer cancel()
	for err := check(); err != nil; err = check() {
		if !task.Sleep(ctx, 50*time.Millisecond) {
			r.t.Fatalf("waiting until %s: %v", what, err)
		}
	}
}

func (r *upgradeRig) node(id wire.NodeID) *brokerProcess { return r.nodes[id-1] }

func (r *upgradeRig) launch(n *brokerProcess, binary string) {
	p, err := launch.Start(n.log, exec.Command(binary, n.args...))
	r.ok(err)
	n.Process = p
}

var crashReport = regexp.MustCompile(`.*(panic|BUG:).*`)

func (r *upgradeRig) stop() {
	for i, n := range r.nodes {
		select {
		case <-n.Exited:
			r.t.Errorf("node %d has exited with %v: %s", i+1, n.Err, n.LastLine())
		default:
			n.Kill()
		}
		log, _ := os.ReadFile(n.log)
		if line := crashReport.Find(log); line != nil {
			r.t.Errorf("node %d has logged %s", i+1, line)
		}
	}
}

func (r *upgradeRig) restart(id wire.NodeID, binary string) {
	r.ok(r.node(id).Stop())
	r.launch(r.node(id), binary)
	r.ok(r.node(id).AwaitReady(r.ctx))
	r.settle()
}

// stopHalfway upgrades all nodes but oldNode. It calls f under a controller of each version.
func (r *upgradeRig) stopHalfway(f func(stage string)) {
	r.restart(newNode, r.current)
	for r.controller() == newNode {
		r.restart(newNode, r.current)
	}
	f("under an old controller")
	r.restart(2, r.current)
	for r.controller() == oldNode {
		r.restart(oldNode, r.release)
	}
	f("under a new controller")
}

// call sends one request to a node, on a connection of its own. resp must not refer to its frame.
func (r *upgradeRig) call(via wire.NodeID, req, resp wire.Message) error {
	conn, err := rpc.Dial(r.ctx, &net.Dialer{}, r.node(via).listen, rpc.DialOptions{Credentials: superuser})
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Do(r.ctx, req, resp)
}

// settle waits until every node is registered, every replica in sync and every leader the preferred one.
func (r *upgradeRig) settle() {
	r.t.Helper()
	r.await("the cluster has settled", func() (problem error) {
		var m wire.MetadataResponse
		for i := range r.nodes {
			err := r.call(wire.NodeID(i+1), &wire.MetadataRequest{}, &m)
			if err != nil || len(m.Nodes) < len(r.nodes) || m.Controller < 1 {
				return fmt.Errorf("node %d lists %v with controller %d: %v", i+1, m.Nodes, m.Controller, err)
			}
		}
		all, err := r.admin.ListPartitions(r.ctx, "", wire.AnyPartition)
		for _, p := range all {
			if len(p.ISR) < len(p.Replicas) {
				return fmt.Errorf("%+v has a replica out of sync", p)
			}
			leader := p.Replicas[0].Node
			if p.ID.Topic < wire.FirstUserTopic { // so that each node coordinates some names in every role
				leader = wire.NodeID(int(p.ID.Partition)%len(r.nodes) + 1)
			}
			if p.Leader == leader && p.Replicas[0].Node == leader {
				continue
			}
			req := &wire.AlterClusterRequest{Action: wire.ClusterTransferLeader, Partition: p.ID, Node: leader}
			if err := r.call(1, req, new(wire.AlterClusterResponse)); !errors.Is(err, wire.CodeTopicRecreated) { // it is in the trash
				problem = fmt.Errorf("%+v lacks its preferred leader: %v", p, err)
			}
		}
		return cmp.Or(err, problem)
	})
}

func (r *upgradeRig) controller() wire.NodeID {
	var m wire.MetadataResponse
	r.ok(r.call(1, &wire.MetadataRequest{}, &m))
	return m.Controller
}

// coordinator returns the node that coordinates a key.
func (r *upgradeRig) coordinator(kind wire.CoordinatorKind, key string) wire.NodeID {
	var found wire.FindCoordinatorResponse
	r.ok(r.call(1, &wire.FindCoordinatorRequest{Kind: kind}, &found))
	return found.Shards[wire.ShardOf(key, len(found.Shards))].Node
}

// newName returns an unused name whose group and transactional id have a given coordinator.
func (r *upgradeRig) newName(coordinator wire.NodeID) string {
	var groups, txns wire.FindCoordinatorResponse
	r.ok(r.call(1, &wire.FindCoordinatorRequest{Kind: wire.GroupCoordinator}, &groups))
	r.ok(r.call(1, &wire.FindCoordinatorRequest{Kind: wire.TxnCoordinator}, &txns))
	for range 1000 {
		r.names++
		name := fmt.Sprint("subject", r.names)
		has := func(shards []wire.ShardLeader) bool {
			return shards[wire.ShardOf(name, len(shards))].Node == coordinator
		}
		if has(groups.Shards) && has(txns.Shards) {
			return name
		}
	}
	r.t.Fatalf("node %d coordinates no name in both %v and %v", coordinator, groups.Shards, txns.Shards)
	return ""
}

// createTopic returns once a topic of one partition has its leader, and every node knows of it.
func (r *upgradeRig) createTopic(name string, leader wire.NodeID, settings ...wire.Setting) wire.TopicID {
	var replicas []wire.NodeID
	for i := range r.nodes {
		replicas = append(replicas, (leader-1+wire.NodeID(i))%wire.NodeID(len(r.nodes))+1)
	}
	id, err := r.admin.CreateTopic(r.ctx, client.TopicSpec{Name: name, Settings: settings, Placement: [][]wire.NodeID{replicas}})
	r.ok(err)
	r.await("the topic has a leader", func() error {
		req := &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{{Topic: id, Epoch: -1}}}
		var resp wire.ListOffsetsResponse
		if err := r.call(leader, req, &resp); err != nil || resp.Results[0].Code == wire.CodeOK {
			return err
		}
		return resp.Results[0].Code
	})
	return id
}

// createTarget is createTopic for a topic whose delayed records have a given coordinator.
func (r *upgradeRig) createTarget(name string, leader, coordinator wire.NodeID) wire.TopicID {
	for {
		id := r.createTopic(name, leader)
		if r.coordinator(wire.DelayCoordinator, wire.PartitionID{Topic: id}.String()) == coordinator {
			return id
		}
		r.ok(r.admin.DeleteTopic(r.ctx, id))
	}
}
