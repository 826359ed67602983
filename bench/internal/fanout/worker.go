// Package fanout runs a load in several processes, on any hosts, and merges their
// reports. It talks to each in JSON on standard input and output, so a worker needs
// no port and no synchronized clock, and no argument passes through a remote shell.
package fanout

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/base/task"
)

// grace is how long a worker may take beyond an order's duration.
const grace = 3 * time.Minute

// An Order is answered by one Report. The first has Args, each later one a Duration.
type Order struct {
	Args     []string
	Duration time.Duration
}

// A Worker is a running load process.
type Worker struct {
	name    string
	cmd     *exec.Cmd
	orders  io.WriteCloser
	reports io.ReadCloser
	decoder *json.Decoder
}

// Start runs command, and returns once it has accepted args. The caller closes the worker.
func Start(ctx context.Context, command, args []string, stderr io.Writer) (*Worker, error) {
	w := &Worker{name: strings.Join(command, " "), cmd: exec.Command(command[0], command[1:]...)}
	w.cmd.Stderr, w.cmd.WaitDelay = stderr, time.Second
	var err error
	if w.orders, err = w.cmd.StdinPipe(); err == nil {
		w.reports, err = w.cmd.StdoutPipe()
	}
	if err == nil {
		err = w.cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start %q: %w", w.name, err)
	}
	w.decoder = json.NewDecoder(w.reports)
	if _, err := w.do(ctx, Order{Args: args}); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

func (w *Worker) do(ctx context.Context, o Order) (r Report, err error) {
	ctx, cancel := context.WithTimeout(ctx, o.Duration+grace)
	defer cancel()
	defer context.AfterFunc(ctx, func() { w.reports.Close() })()
	if err = json.NewEncoder(w.orders).Encode(o); err == nil {
		err = w.decoder.Decode(&r)
	}
	switch {
	case ctx.Err() != nil:
		return r, fmt.Errorf("%q: %w", w.name, ctx.Err())
	case err != nil:
		return r, fmt.Errorf("%q sent no report; it must run this version of teralog and print nothing else: %w", w.name, err)
	case r.Error != "":
		return r, fmt.Errorf("%q: %s", w.name, r.Error)
	}
	return r, nil
}

// Close ends the process. A remote one ends because its input does.
func (w *Worker) Close() {
	w.orders.Close()
	w.cmd.Process.Kill()
	w.cmd.Wait()
}

// Run has all workers produce at once for d, and returns their merged report.
func Run(ctx context.Context, workers []*Worker, d time.Duration) (sum Report, err error) {
	reports := make([]Report, len(workers))
	errs := task.Parallel(len(workers), func(i int) (err error) {
		reports[i], err = workers[i].do(ctx, Order{Duration: d})
		return err
	})
	for _, r := range reports {
		sum.merge(r)
	}
	return sum, errors.Join(errs...)
}

// Serve is a worker's side. It handles orders until one fails or in ends, which also
// cancels the order in progress.
func Serve(ctx context.Context, in io.Reader, out io.Writer, handle func(context.Context, Order) (Report, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	orders := make(chan Order, 1) // the next is sent only after the report
	go func() {
		defer cancel()
		for d := json.NewDecoder(in); ; {
			var o Order
			if d.Decode(&o) != nil {
				return
			}
			orders <- o
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return nil
		case o := <-orders:
			r, err := handle(ctx, o)
			if err != nil {
				r.Error = err.Error()
			}
			if err := json.NewEncoder(out).Encode(r); err != nil || r.Error != "" {
				return err
			}
		}
	}
}
