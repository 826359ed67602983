package raftbench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/exitcode"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const help = `Usage: teralog bench raft [flags]

Runs three processes that keep a Raft log as brokers do, syncing every write,
and proposes entries on the leader in a closed loop. With --kills it measures
the time to replace a killed leader instead.

  teralog bench raft --in-flight 256 --seconds 3
  teralog bench raft --kills 100

  --in-flight N   proposals in flight (default 16)
  --seconds S     duration, after a warm-up of half as long (default 3)
  --size N        bytes of a proposal (default 100)
  --kills N       kill the leader N times with SIGKILL
  --dir DIR       where to put temporary files (default the system's)
  -o FORMAT       text or json (default text)
`

// Run is the command `teralog bench raft`.
func Run(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	if len(args) > 0 && args[0] == "node" {
		return runNode(ctx, args[1:], in, out, notes)
	}
	flags := flag.NewFlagSet("raft", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	var o workload
	flags.IntVar(&o.InFlight, "in-flight", 16, "")
	flags.Float64Var(&o.Seconds, "seconds", 3, "")
	flags.IntVar(&o.Size, "size", 100, "")
	kills := flags.Int("kills", 0, "")
	dir := flags.String("dir", "", "")
	format := flags.String("o", "text", "")
	_, err := wire.ParseFlags(flags, args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		_, err := io.WriteString(out, help)
		return err
	case err != nil:
		return exitcode.Misuse(err)
	case o.InFlight < 1 || o.InFlight > 10_000 || o.Seconds <= 0 || o.Size < 1 || o.Size > 1<<20 || *kills < 0 || *format != "text" && *format != "json":
		return exitcode.Misuse(errors.New("a flag is out of range; see teralog bench raft --help"))
	}
	root, err := os.MkdirTemp(*dir, "raft-load-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(root)
	fdatasync, err := syncCost(root)
	if err != nil {
		return err
	}
	c, err := startCluster(ctx, root, notes)
	if err != nil {
		return err
	}
	defer c.close()
	if *kills > 0 {
		return c.failover(ctx, *kills, out, *format == "json")
	}
	r, err := c.load(ctx, o)
	if err != nil {
		return err
	}
	r.Sync = fdatasync
	if *format == "json" {
		return json.NewEncoder(out).Encode(r)
	}
	_, err = fmt.Fprintf(out, "%d in flight: %.0f proposals/s, p50 %d µs, p99 %d µs, max %d µs; %.1f CPU µs and 1/%.0f sync of the leader each; one fdatasync %.0f µs\n",
		o.InFlight, r.PerSecond, r.Latency["p50"], r.Latency["p99"], r.Latency["max"], r.CPU*1e6/float64(max(r.Proposals, 1)), float64(r.Proposals)/float64(max(r.Syncs, 1)), r.Sync)
	return err
}

// syncCost returns the median time of a one-page append and its fdatasync, in
// µs.
func syncCost(dir string) (float64, error) {
	f, err := storage.OS().Open(dir+"/probe", storage.Create)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var took []time.Duration
	for i := range int64(200) {
		began := time.Now()
		if _, err := f.WriteAt(make([]byte, 4096), i*4096); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return float64(took[len(took)/2].Nanoseconds()) / 1000, nil
}

// A cluster is three child processes.
type cluster struct {
	root, peers string
	notes       io.Writer
	nodes       [3]*child
	output      chan output
}

type child struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	killed bool
}

// An output is a line printed by a child. The empty line means that it exited.
type output struct {
	node int
	line string
	at   time.Time
}

func startCluster(ctx context.Context, root string, notes io.Writer) (*cluster, error) {
	c := &cluster{root: root, notes: notes, output: make(chan output, 1024)}
	var peers []string
	for range c.nodes {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		peers = append(peers, ln.Addr().String())
		ln.Close()
	}
	c.peers = strings.Join(peers, ",")
	for i := range c.nodes {
		if err := c.start(ctx, i); err != nil {
			c.close()
			return nil, err
		}
	}
	return c, nil
}

func (c *cluster) start(ctx context.Context, i int) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, self, "bench", "raft", "node", "--node", fmt.Sprint(i+1), "--peers", c.peers, "--dir", fmt.Sprintf("%s/%d", c.root, i+1))
	cmd.Stderr = c.notes
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	c.nodes[i] = &child{cmd: cmd, in: in}
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			c.output <- output{i, lines.Text(), time.Now()}
		}
		c.output <- output{i, "", time.Now()}
	}()
	return nil
}

func (c *cluster) close() {
	for _, n := range c.nodes {
		if n != nil {
			n.in.Close()
			n.cmd.Process.Kill()
			n.cmd.Wait()
		}
	}
}

const childTimeout = time.Minute

// await returns the rest of the next line that begins with prefix.
func (c *cluster) await(ctx context.Context, prefix string, timeout time.Duration) (output, error) {
	deadline := time.After(timeout)
	for {
		select {
		case h := <-c.output:
			if after, ok := strings.CutPrefix(h.line, prefix); ok {
				h.line = after
				return h, nil
			}
			if h.line == "" && !c.nodes[h.node].killed {
				return h, fmt.Errorf("node %d exited unexpectedly", h.node+1)
			}
		case <-deadline:
			return output{}, fmt.Errorf("no %q within %v", prefix, timeout)
		case <-ctx.Done():
			return output{}, ctx.Err()
		}
	}
}

func (c *cluster) load(ctx context.Context, o workload) (r result, err error) {
	leader, err := c.await(ctx, "leads ", childTimeout)
	if err != nil {
		return r, err
	}
	order, err := json.Marshal(o)
	if err != nil {
		return r, err
	}
	if _, err := fmt.Fprintf(c.nodes[leader.node].in, "load %s\n", order); err != nil {
		return r, err
	}
	if _, err := c.await(ctx, "begins", childTimeout); err != nil {
		return r, err
	}
	before, err := c.cpu()
	if err != nil {
		return r, err
	}
	h, err := c.await(ctx, "loaded ", childTimeout+time.Duration(2*o.Seconds*float64(time.Second)))
	if err != nil {
		return r, err
	}
	after, err := c.cpu()
	if err != nil {
		return r, err
	}
	err = json.Unmarshal([]byte(h.line), &r)
	r.CPU = after - before
	if err == nil && r.Failed > 0 {
		err = fmt.Errorf("%d proposals failed: the node lost leadership", r.Failed)
	}
	return r, err
}

// cpu returns the CPU seconds that the children have used.
func (c *cluster) cpu() (sum float64, err error) {
	for _, n := range c.nodes {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.cmd.Process.Pid))
		if err != nil {
			return 0, err
		}
		f := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
		var user, system float64
		if _, err := fmt.Sscan(f[11]+" "+f[12], &user, &system); err != nil {
			return 0, err
		}
		sum += (user + system) / 100 // USER_HZ
	}
	return sum, nil
}

// A failover summarizes the times from killing a leader until the next one
// commits.
type failover struct {
	Kills  int   `json:"kills"`
	Within int   `json:"within_2s"`
	P50    int64 `json:"p50_ms"`
	P99    int64 `json:"p99_ms"`
	Max    int64 `json:"max_ms"`
}

func (c *cluster) failover(ctx context.Context, kills int, out io.Writer, asJSON bool) error {
	leader, err := c.await(ctx, "leads ", childTimeout)
	if err != nil {
		return err
	}
	var took []time.Duration
	for n := range kills {
		select {
		case <-time.After(time.Second + time.Duration(n*37%100)*time.Millisecond): // varies the phase between heartbeats
		case <-ctx.Done():
			return ctx.Err()
		}
		old := leader.node
		began := time.Now()
		c.nodes[old].killed = true
		if err := c.nodes[old].cmd.Process.Kill(); err != nil {
			return err
		}
		if leader, err = c.await(ctx, "leads ", childTimeout); err != nil {
			return err
		}
		took = append(took, leader.at.Sub(began))
		c.nodes[old].cmd.Wait()
		if err := c.start(ctx, old); err != nil {
			return err
		}
		if _, err := c.await(ctx, "follows", childTimeout); err != nil {
			return err
		}
	}
	slices.Sort(took)
	ms := func(d time.Duration) int64 { return d.Milliseconds() }
	r := failover{Kills: kills, P50: ms(took[kills/2]), P99: ms(took[(kills*99+99)/100-1]), Max: ms(took[kills-1])}
	for _, d := range took {
		if d <= 2*time.Second {
			r.Within++
		}
	}
	if asJSON {
		return json.NewEncoder(out).Encode(r)
	}
	_, err = fmt.Fprintf(out, "%d leaders killed: %d replaced within 2 s; p50 %d ms, p99 %d ms, max %d ms\n", r.Kills, r.Within, r.P50, r.P99, r.Max)
	return err
}
