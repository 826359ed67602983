package bench

import (
	"bufio"
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/scored"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// TestRollingUpgrade takes three real nodes from the binary in TERALOG_RELEASE
// to this build. No write may fail or be lost.
func TestRollingUpgrade(t *testing.T) {
	release := os.Getenv("TERALOG_RELEASE")
	if release == "" {
		t.Skip("TERALOG_RELEASE does not name a released binary")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	this, err := os.Executable()
	must(err)
	binary := release
	nodes, err := cluster.Start(ctx, cluster.Config{Dir: t.TempDir(), Nodes: 3, Start: func(dir, listen string, flags ...string) (*cluster.Process, error) {
		return cluster.SpawnBinary(binary, dir, listen, flags...)
	}})
	must(err)
	defer nodes.KillAll()
	restart := func(node int, with string) {
		t.Helper()
		binary = with
		must(nodes.Stop(node))
		must(nodes.Restart(node))
	}
	connect := func(servers ...string) *client.Client {
		c, err := client.New(client.Options{Servers: servers})
		must(err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	l, admin := &loadgen.Load{Topic: "orders", Partitions: 2}, connect(nodes.Servers()[0])
	_, err = admin.CreateTopic(ctx, client.TopicSpec{Name: l.Topic, Partitions: 2})
	must(err)
	topics, err := admin.ListTopics(ctx)
	must(err)
	holder := int(topics[0].Partitions[0].Leader)
	c := connect(nodes.Servers()[holder-1])

	var newLevel bool // this build has a feature level that the release lacks
	written, _, err := scored.WriteThrough(ctx, c, l, func() error {
		restart(holder, this)
		// c may have moved to an old node, which is at its own highest level.
		upgraded := connect(nodes.Servers()[holder-1])
		d, err := upgraded.DescribeCluster(ctx)
		must(err)
		newLevel = d.Level < d.MaxLevel
		if err := upgraded.UpgradeCluster(ctx, false); newLevel && !errors.Is(err, wire.CodeUnsupported) || !newLevel && err != nil {
			t.Errorf("an upgrade with old nodes: %v", err)
		}
		restart(holder%3+1, this)
		_, err = c.CreateTopic(ctx, client.TopicSpec{Name: "mixed", Settings: []wire.Setting{{Key: "retention", Value: "1.5d"}}})
		must(err)
		restart(holder, release)
		restart(holder, this)
		restart((holder+1)%3+1, this)
		err = c.UpgradeCluster(ctx, false)
		for errors.Is(err, wire.CodeUnsupported) && task.Sleep(ctx, 100*time.Millisecond) { // a node is ready before it has registered its version
			err = c.UpgradeCluster(ctx, false)
		}
		must(err)
		must(c.AlterTopic(ctx, l.Topic, client.TopicChange{Replication: 3}))
		for node := 1; node <= 3; node++ {
			must(nodes.AwaitHealthy(ctx))
			restart(node, this)
		}
		return nodes.AwaitHealthy(ctx)
	})
	must(err)
	must(nodes.Kill(holder))
	must(scored.CheckCounters(ctx, connect(nodes.Servers()...), l.Topic, written))
	binary = release
	switch err := nodes.Restart(holder); {
	case newLevel && err == nil:
		t.Error("the release opened a directory of a newer feature level")
	case !newLevel && err != nil:
		t.Errorf("the release refused a directory of its own feature level: %v", err)
	}
}

// The release that TERALOG_RELEASE names is too old for a rolling upgrade.
func TestUpgradeOfAStoppedCluster(t *testing.T) {
	release := os.Getenv("TERALOG_RELEASE")
	if release == "" {
		t.Skip("TERALOG_RELEASE does not name a released binary")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	this, err := os.Executable()
	must(err)
	dir := t.TempDir()
	start := func(binary string, more ...string) *cluster.Cluster {
		nodes, err := cluster.Start(ctx, cluster.Config{Dir: dir, Nodes: 3, Unchecked: binary == release, Start: func(dir, listen string, flags ...string) (*cluster.Process, error) {
			return cluster.SpawnBinary(binary, dir, listen, slices.Concat(flags, more)...)
		}})
		must(err)
		t.Cleanup(func() { nodes.KillAll() })
		return nodes
	}

	old := start(release)
	for _, args := range []string{"topic create orders", "produce orders -k o-1"} {
		cmd := exec.CommandContext(ctx, release, strings.Fields(args)...)
		cmd.Env, cmd.Stdin = []string{"TERALOG_SERVERS=" + old.Servers()[0]}, strings.NewReader("placed\npaid\n")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", args, err, out)
		}
	}

	// Beside the old brokers it exits, or waits if their feature level is its own.
	must(old.Stop(3))
	alone := exec.CommandContext(ctx, this, old.Args(3)...)
	log, err := alone.StderrPipe()
	must(errors.Join(err, alone.Start()))
	named := false
	for lines := bufio.NewScanner(log); !named && lines.Scan(); {
		named = strings.Contains(lines.Text(), "--upgrade-data")
	}
	alone.Process.Kill()
	alone.Wait()
	if !named {
		t.Fatal("a new broker among old ones does not name the way forward")
	}
	must(old.Restart(3))
	old.KillAll()

	c, err := client.New(client.Options{Servers: start(this, "--upgrade-data").Servers()})
	must(err)
	defer c.Close()
	found, err := c.Lookup(ctx, "orders", client.LookupOptions{Filter: wire.Filter{Key: []byte("o-1")}})
	if must(err); len(found) != 2 {
		t.Errorf("got %d records, want 2", len(found))
	}
}
