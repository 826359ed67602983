package loadgen

import (
	"context"
	"io"

	"github.com/teralog/teralog/bench/internal/fanout"
)

// A scaleWorker is one load process of `bench scale`.
type scaleWorker struct {
	load      *Load
	target    *Target
	producers producers // nil until the first order has succeeded
}

// RunScaleWorker is the command `teralog bench scale-worker`.
func RunScaleWorker(ctx context.Context, _ []string, _ Start, in io.Reader, out, _ io.Writer) error {
	var w scaleWorker
	defer w.close()
	return fanout.Serve(ctx, in, out, w.handle)
}

func (w *scaleWorker) handle(ctx context.Context, o fanout.Order) (fanout.Report, error) {
	if w.producers == nil {
		return fanout.Report{}, w.open(ctx, o.Args)
	}
	w.load.WarmUp, w.load.Duration = 0, o.Duration
	var measured *meter
	r, err := w.target.measure(ctx, w.load, NewDisplay(nil, true), func(ctx context.Context, m *meter, s span) error {
		measured = m
		return w.producers.run(ctx, m, s)
	})
	if err != nil {
		return fanout.Report{}, err
	}
	report := fanout.Report{
		Records: r.Records, Bytes: r.Bytes, Seconds: r.Seconds, CPUSeconds: r.ClientCores * r.Seconds,
		Latency: fanout.LatenciesOf(measured.end()),
	}
	if r.bound(w.producers.verdict(w.load, r)); r.GeneratorBound {
		report.GeneratorBound = 1
	}
	return report, nil
}

func (w *scaleWorker) open(ctx context.Context, args []string) (err error) {
	s, f := newScaleRun()
	if err := f.Parse(args, io.Discard); err != nil {
		return err
	}
	if err := s.check(); err != nil {
		return err
	}
	w.load = s.load
	if w.target, err = w.load.Open(nil); err != nil {
		return err
	}
	if err := w.target.Prepare(ctx, w.load); err != nil {
		return err
	}
	w.producers, err = openProducers(w.target, w.load)
	return err
}

func (w *scaleWorker) close() {
	if w.producers != nil {
		w.producers.close()
	}
	if w.target != nil {
		w.target.Close()
	}
}
