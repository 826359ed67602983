//go:build linux

package baseline

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/internal/testkit/launch"
)

// A Round is what one run of a probe measured.
type Round = loadgen.Round

// A Task is what a child process is told, as one argument.
type Task struct {
	Side   string `json:"side"`           // a name in sides
	Addr   string `json:"addr,omitempty"` // where the server listens; a client's task only
	Dir    string `json:"dir,omitempty"`  // for files, which have no name once open
	Batch  int    `json:"batch,omitempty"`
	Record int    `json:"record,omitempty"` // bytes of a record's value
	Window int    `json:"window,omitempty"` // batches in flight a connection
	Lowat  int    `json:"lowat,omitempty"`  // the reader's low-water mark; 0 is none
	Conns  int    `json:"conns,omitempty"`
	Bytes  int64  `json:"bytes,omitempty"` // of all connections together, after the warm-up
	Count  int    `json:"count,omitempty"`
	Rate   int64  `json:"rate,omitempty"`  // bytes a second that a client sends; 0: as many as go
	Flush  int64  `json:"flush,omitempty"` // new bytes of a file that a server brings to disk behind its answers, or those of a second; 0: none

	Linger time.Duration `json:"linger,omitempty"` // at a rate, a batch is sent so long after it is due

	Servers []string `json:"servers,omitempty"` // of three copies, the addresses of those started so far
	Files   int      `json:"files,omitempty"`   // that each of those leads

	Recycled  bool `json:"recycled,omitempty"`  // the server writes over the same pages of its file again and again
	Unchecked bool `json:"unchecked,omitempty"` // the client does not look at what it reads
}

// A measure is what a child says at its end.
type measure struct {
	Bytes   int64   `json:"bytes"`   // moved while the clock ran
	Seconds float64 `json:"seconds"` // of that time
	CPU     float64 `json:"cpu"`     // seconds of user and system time meanwhile
	P50     float64 `json:"p50"`     // µs
	P99     float64 `json:"p99"`
	P999    float64 `json:"p999"`
	Max     float64 `json:"max"`
	Batches int64   `json:"batches"` // since the start, warm-up included
	Sum     uint64  `json:"sum"`     // of the checksums of all those batches
}

// with adds the batches that the checkers have seen.
func (m measure) with(checkers ...checker) measure {
	for _, c := range checkers {
		m.Batches += c.batches
		m.Sum += c.sum
	}
	return m
}

// sides are the programs that a child can be. A server calls ready with its
// address once it listens; others never do.
var sides = map[string]func(t Task, ready func(addr string)) (measure, error){
	"stream server":           streamServer,
	"stream client":           streamClient,
	"produce server":          produceServer,
	"produce server, synced":  syncProduceServer,
	"produce replica":         produceReplica,
	"produce client":          produceClient,
	"consume server":          consumeServer,
	"consume server, copying": copyingConsumeServer,
	"consume client":          consumeClient,
	"ping server":             pingServer,
	"ping client":             pingClient,
	"hand-off":                handOff,
	"pauses":                  pauses,
	"crc":                     checksum,
	"sync":                    syncEach,
	"paced":                   paced,
	"reread":                  reread,
}

// ErrTask says that Run was not given a task of this package.
var ErrTask = errors.New("bench probe is run only by bench limits and bench suite")

// Run performs the task in args and prints its measurements. It is the main
// function of a child process.
func Run(args []string, out io.Writer) error {
	var t Task
	if len(args) != 1 || json.Unmarshal([]byte(args[0]), &t) != nil || sides[t.Side] == nil {
		return fmt.Errorf("%w: %q", ErrTask, args)
	}
	enc := json.NewEncoder(out)
	m, err := sides[t.Side](t, func(addr string) { enc.Encode(addr) })
	if err != nil {
		return err
	}
	return enc.Encode(m)
}

// A child is a running side. It dies with this process: its files have no
// names, so nothing is left.
type child struct {
	side  string
	cmd   *exec.Cmd
	out   *json.Decoder
	notes bytes.Buffer
}

func begin(ctx context.Context, t Task) (*child, error) {
	arg, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	c := &child{side: t.Side, cmd: exec.CommandContext(ctx, launch.Self(), "bench", "probe", string(arg))}
	c.cmd.Stderr = &c.notes
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start probe %s: %w", t.Side, err)
	}
	c.out = json.NewDecoder(out)
	return c, nil
}

// finish reads the child's measure and waits for its end.
func (c *child) finish() (m measure, err error) {
	said := c.out.Decode(&m)
	err = c.cmd.Wait()
	switch note := strings.TrimSpace(c.notes.String()); {
	case err != nil && note != "":
		return m, fmt.Errorf("probe %s: %s", c.side, note)
	case err != nil:
		return m, fmt.Errorf("probe %s: %w", c.side, err)
	case said != nil:
		return m, fmt.Errorf("probe %s produced no output: %w", c.side, said)
	}
	return m, nil
}

// alone runs a task that needs no other side.
func alone(ctx context.Context, t Task) (measure, error) {
	c, err := begin(ctx, t)
	if err != nil {
		return measure{}, err
	}
	m, err := c.finish()
	if ctx.Err() != nil {
		return m, ctx.Err()
	}
	return m, err
}

// pair runs a server and then its client. If one fails, the other ends, and the
// error tells of both unless one was only ended for the other's sake. The
// server gets its own cores.
func pair(ctx context.Context, server, client Task) (s, c measure, err error) {
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	var first *child
	if host.Separate(func() { first, err = begin(inner, server) }) {
		defer host.Rejoin()
	}
	if err != nil {
		return s, c, err
	}
	if first.out.Decode(&client.Addr) != nil {
		_, err := first.finish()
		return s, c, errors.Join(ctx.Err(), err)
	}
	second, err := begin(inner, client)
	if err != nil {
		cancel()
		first.finish()
		return s, c, err
	}
	ended := make(chan error, 2)
	end := func(of *child, m *measure) {
		var err error
		if *m, err = of.finish(); err != nil && inner.Err() != nil {
			err = nil
		}
		ended <- err
	}
	go end(first, &s)
	go end(second, &c)
	for range 2 {
		if e := <-ended; e != nil {
			err = errors.Join(err, e)
			// The other side sees its connection end and says what it knows; one
			// that never got a connection would wait for ever.
			time.AfterFunc(time.Second, cancel)
		}
	}
	switch {
	case ctx.Err() != nil:
		err = ctx.Err()
	case err == nil && (s.Batches != c.Batches || s.Sum != c.Sum):
		err = fmt.Errorf("probe %s has %d batches of sum %x, %s has %d of sum %x", server.Side, s.Batches, s.Sum, client.Side, c.Batches, c.Sum)
	}
	return s, c, err
}

// pairRound runs one task on a server and on its client.
func pairRound(ctx context.Context, serverSide, clientSide string, t Task) (Round, error) {
	server, client := t, t
	server.Side, client.Side = serverSide, clientSide
	s, c, err := pair(ctx, server, client)
	return roundOf(s, c), err
}

// roundOf divides: the server's clock counts, the CPU of both by their bytes.
func roundOf(s, c measure) Round {
	perGB := func(m measure) float64 {
		if m.Bytes == 0 {
			return 0
		}
		return m.CPU / (float64(m.Bytes) / 1e9)
	}
	r := Round{ServerCPU: perGB(s), ClientCPU: perGB(c), P50: c.P50, P99: c.P99, P999: c.P999}
	if s.Seconds > 0 {
		r.MBPerSecond = float64(s.Bytes) / 1e6 / s.Seconds
	}
	return r
}
