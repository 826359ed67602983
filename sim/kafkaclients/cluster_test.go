package kafkaclients

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/testkit/launch"
)

// patience bounds every wait; it is reached only by a failure.
const patience = 4 * time.Minute

var workDir, binary string

func TestMain(m *testing.M) {
	var err error
	if workDir, err = os.MkdirTemp("", "kafkaclients"); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(workDir)
	if binary = os.Getenv("TERALOG_TEST_BINARY"); binary == "" {
		binary = filepath.Join(workDir, "teralog")
		if out, err := exec.Command("go", "build", "-C", "../..", "-o", binary, ".").CombinedOutput(); err != nil {
			log.Panicf("%v: %s", err, out)
		}
	}
	os.Unsetenv("TERALOG_TEST_BINARY") // brokers refuse variables that are not settings
	m.Run()
}

// A cluster is a running `teralog dev`.
type cluster struct {
	*testing.T
	ctx     context.Context
	brokers []struct {
		PID                     int
		Address, Kafka, Console string
	}
	seeds             []string // Kafka addresses
	bootstrap, native string   // Kafka and native addresses, joined by commas
	env               []string // of commands
}

func startCluster(t *testing.T, nodes int, serveFlags ...string) *cluster {
	return startDev(t, append([]string{"--nodes", fmt.Sprint(nodes), "--"}, serveFlags...)...)
}

func startDev(t *testing.T, flags ...string) *cluster {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	c := &cluster{T: t, ctx: ctx}
	args := []string{"dev", "--port", "0", "--kafka-port", "0", "--http-port", "0", "-o", "json"}
	cmd := exec.Command(binary, append(args, flags...)...)
	out, err := cmd.StdoutPipe()
	c.must(err)
	c.background(cmd)
	c.must(json.NewDecoder(out).Decode(&struct{ Brokers any }{&c.brokers}))
	var native []string
	for _, b := range c.brokers {
		c.seeds, native = append(c.seeds, b.Kafka), append(native, b.Address)
	}
	c.bootstrap, c.native = strings.Join(c.seeds, ","), strings.Join(native, ",")
	c.env = append(os.Environ(), "TERALOG_SERVERS="+c.native)
	return c
}

// onClusters runs f against one broker and against three.
func onClusters(t *testing.T, f func(*cluster)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprintf("nodes=%d", nodes), func(t *testing.T) { f(startCluster(t, nodes)) })
	}
}

// background runs cmd until the test ends.
func (c *cluster) background(cmd *exec.Cmd) *launch.Process {
	log := filepath.Join(c.TempDir(), "log")
	p, err := launch.Start(log, cmd)
	c.must(err)
	c.Cleanup(func() {
		p.Stop()
		if c.Failed() {
			text, _ := os.ReadFile(log)
			c.Logf("%s: %s", cmd.Path, tail(string(text)))
		}
	})
	return p
}

// run returns the output of a command that must succeed.
func (c *cluster) run(stdin, program string, args ...string) string {
	c.Helper()
	stdout, stderr, err := c.try(stdin, program, args...)
	if err != nil {
		c.Fatalf("%s %q: %v\n%s\n%s", program, args, err, tail(stdout), tail(stderr))
	}
	return stdout
}

func (c *cluster) try(stdin, program string, args ...string) (stdout, stderr string, err error) {
	var out, notes bytes.Buffer
	cmd := exec.CommandContext(c.ctx, program, args...)
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = c.env, strings.NewReader(stdin), &out, &notes, time.Second
	cmd.SysProcAttr = launch.ChildAttr()
	err = cmd.Run()
	return out.String(), notes.String(), err
}

func (c *cluster) teralog(stdin, args string) string {
	c.Helper()
	return c.run(stdin, binary, strings.Fields(args)...)
}

func (c *cluster) eventually(what string, done func() bool) {
	c.Helper()
	for !done() {
		if time.Sleep(100 * time.Millisecond); c.ctx.Err() != nil {
			c.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// equal compares printed forms, so that integer types need not match.
func (c *cluster) equal(what string, got, want any) {
	c.Helper()
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		c.Fatalf("%s: got %q, want %q", what, tail(g), tail(w))
	}
}

func (c *cluster) contains(text, want string) {
	c.Helper()
	if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
		c.Fatalf("%q is missing from:\n%s", want, tail(text))
	}
}

func tail(s string) string { return s[max(len(s)-3000, 0):] }

// lines returns n distinct lines that compress well.
func lines(label string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "%s-%06d-%s\n", label, i, strings.Repeat("x", i%300))
	}
	return b.String()
}

// require skips a long test with -short or without the programs it runs.
func require(t *testing.T, programs ...string) {
	if testing.Short() {
		t.Skip("long")
	}
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			t.Skip(err)
		}
	}
}
