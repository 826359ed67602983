//go:build linux

package suite

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/internal/baseline"
	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/orders"
	"github.com/teralog/teralog/bench/internal/plan"
	"github.com/teralog/teralog/internal/cli/flagset"
)

const planHelp = `Usage: teralog bench plan --messages-per-day N [flags]

Sizes a cluster. It measures the cost of a record on one and on two local brokers,
and the write rate of --dir, then scales them linearly, up to the cores that a
broker can use. Run it on the hardware you will use. Each figure is marked as
measured, given or extrapolated.

  teralog bench plan --messages-per-day 1e12 --size 1KiB --replicas 3 --retention 7d
  teralog bench plan --messages-per-day 50G --size 200 --batch 16KiB --check
  teralog bench plan --messages-per-day 5G --size 300 --orders --tls --audit
`

// A planner is one run of `bench plan`.
type planner struct {
	PlanReport
	load    *loadgen.Load
	rounds  int
	check   bool
	orders  bool // the records are events of the order service
	audit   bool
	start   loadgen.Start
	display *loadgen.Display
}

// RunPlan is the command `teralog bench plan`.
func RunPlan(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := loadgen.NewLoad("plan"), cmdline.NewFlags(planHelp)
	l.Partitions, l.Duration, l.Linger = 12, 2*time.Second, 5*time.Millisecond
	p := &planner{load: l, start: start}
	w, h := &p.Workload, &p.Hardware
	w.Peak, h.Utilization = 2, 0.7
	retention, local, gigabits, disk, diskRate := 7*24*time.Hour, 6*time.Hour, 25.0, int64(30e12), int64(0)
	f.Var(amount(&w.MessagesPerDay, 1, 1e18), "messages-per-day", "records written per day, such as 1e12 or 500M")
	f.Var(amount(&w.Peak, 1, 1e6), "peak", "highest rate as a multiple of the daily average")
	f.IntVar(&w.Replicas, "replicas", 3, "replicas of each partition")
	f.IntVar(&w.Readers, "readers", 1, "consumer groups that read every record")
	f.Var(flagset.Duration(&retention), "retention", "how long records are kept")
	f.Var(flagset.Duration(&local), "local-retention", "how long they stay on brokers; if shorter than --retention, object storage is used")
	f.IntVar(&h.Cores, "cores", 32, "cores of a broker")
	f.Var(amount(&p.Measured.SerialShare, 0.001, 1), "serial-share", "part of a broker's work that one core must do, such as 0.05 (default: as published for the load)")
	f.Var(amount(&gigabits, 0.001, 1e5), "network", "Gbit/s of a broker, in each direction")
	f.Var(flagset.Size(&disk), "disk", "disk space of a broker")
	f.Var(flagset.Size(&diskRate), "disk-rate", "bytes per second that all disks of a broker can write (default: measured in --dir)")
	f.Var(amount(&h.Utilization, 0.01, 1), "utilization", "share of each resource to use, up to 1")
	l.RecordFlags(f)
	f.Var(flagset.Size(&l.Batch), "batch", "target batch size in bytes")
	f.Var(flagset.Duration(&l.Linger), "linger", "how long a batch waits for more records")
	f.Var(flagset.Var(&l.Rate, cmdline.ParseRate, cmdline.FormatCount), "rate", "records a second while measuring (default: 100 MB/s, at most 500k/s)")
	f.Var(flagset.Duration(&l.Duration), "duration", "length of each measurement")
	l.WarmUpFlag(f)
	f.IntVar(&p.rounds, "rounds", 1, "repeat the measurements and use their medians")
	f.BoolVar(&p.check, "check", false, "also run three brokers, and compare their CPU use with the prediction")
	f.BoolVar(&p.orders, "orders", false, "plan for the load of teralog bench orders: flush=sync, a strict queue and time-outs")
	f.BoolVar(&p.audit, "audit", false, "with --orders: reads and writes are audited")
	f.BoolVar(&p.TLS, "tls", false, "measure with TLS, for clients and between brokers")
	f.StringVar(&l.Dir, "dir", os.TempDir(), "directory on the disk to measure")
	f.Output(&l.Format, "text or json", "text", "json")
	f.BoolVar(&l.Quiet, "q", false, "show no progress")
	return f.Run(ctx, args, out, func() error {
		w.Retention, w.LocalRetention = retention.Seconds(), min(local, retention).Seconds()
		h.Network, h.Disk, h.DiskRate = gigabits*plan.Gigabit, float64(disk), float64(diskRate)
		if err := cmp.Or(l.Check(), p.validate()); err != nil {
			return err
		}
		l.Rate = cmp.Or(l.Rate, min(100e6/l.Carried(), 500_000))
		l.UseTLS(p.TLS)
		l.Settings = l.Settings.Or("max.batch.bytes", loadgen.Text(max(l.Batch, l.Size+1<<10)))
		p.Machine, p.RecordBytes, p.display = loadgen.MachineOf(l.Dir), l.Size, loadgen.NewDisplay(notes, l.Quiet)
		if err := p.measure(ctx); err != nil {
			return err
		}
		published := plan.SerialShareOfLog
		if p.orders {
			published = plan.SerialShareOfOrders
		}
		p.Measured.SerialShare = cmp.Or(p.Measured.SerialShare, published)
		p.Cluster = plan.Size(*w, *h, p.Measured.Costs)
		return p.Write(out, l.Format)
	})
}

// amount is a flag for a number within inclusive bounds, such as 0.7, 1e12 or 500M.
func amount(to *float64, least, most float64) flag.Value {
	exponents := strings.NewReplacer("_", "", "k", "e3", "K", "e3", "M", "e6", "G", "e9", "T", "e12")
	return flagset.Var(to, func(s string) (float64, error) {
		n, err := strconv.ParseFloat(exponents.Replace(strings.TrimSpace(s)), 64)
		if err != nil || !(n >= least && n <= most) {
			return 0, fmt.Errorf("expected a number from %g to %g, without commas or a unit", least, most)
		}
		return n, nil
	}, func(n float64) string { return fmt.Sprint(n) })
}

func (p *planner) validate() error {
	w, h := p.Workload, p.Hardware
	if w.MessagesPerDay == 0 {
		return cmdline.Usage(errors.New("--messages-per-day is required, for example --messages-per-day 1e12"))
	}
	if p.audit && !p.orders || p.orders && (p.check || w.Replicas > cluster.MaxNodes) {
		return cmdline.Usage(fmt.Errorf("--audit needs --orders, which excludes --check and more than %d --replicas", cluster.MaxNodes))
	}
	if w.Readers < 0 {
		return cmdline.Usage(errors.New("--readers must not be negative"))
	}
	for _, f := range []struct {
		name     string
		positive bool
	}{{"replicas", w.Replicas > 0}, {"retention", w.Retention > 0}, {"local-retention", w.LocalRetention > 0},
		{"cores", h.Cores > 0}, {"disk", h.Disk > 0}, {"size", p.load.Size > 0}, {"rounds", p.rounds > 0}} {
		if !f.positive {
			return cmdline.Usage(fmt.Errorf("--%s must be more than 0", f.name))
		}
	}
	return nil
}

// measure finds the cost of a reader and of a follower by adding one to a lone
// broker. The run of three brokers contributes nothing to the costs that it checks.
func (p *planner) measure(ctx context.Context) error {
	setups := []struct{ brokers, readers int }{{1, 0}, {1, 1}, {2, 0}, {3, 1}}
	if !p.check {
		setups = setups[:3]
	}
	samples := make([][]float64, len(setups))
	for range p.rounds {
		for i, s := range setups {
			p.display.Say("measuring %s and %s", loadgen.Plural(s.brokers, "broker"), loadgen.Plural(s.readers, "reader"))
			cpu, err := p.cpuPerRecord(ctx, s.brokers, s.readers)
			if err != nil {
				return err
			}
			samples[i] = append(samples[i], cpu)
		}
	}
	cpu := func(setup int) float64 { return loadgen.SpreadOf(samples[setup]).Median }
	m := &p.Measured
	m.Rate, m.Produce, m.Read, m.Replicate = float64(p.load.Rate), cpu(0), max(cpu(1)-cpu(0), 0), max(cpu(2)-cpu(0), 0)
	if m.Read == 0 || m.Replicate == 0 {
		p.warn("The cost of a reader or follower was lost in noise; raise --rounds or use an idle machine.")
	}
	if p.check {
		p.Check = &planCheck{m.CPU(3, 1) * m.Rate, cpu(3) * m.Rate}
	}
	if p.orders {
		if err := p.measureOrders(ctx); err != nil {
			return err
		}
	}
	if p.Hardware.DiskRate > 0 {
		return nil
	}
	return p.measureDisk(ctx)
}

// measureOrders runs the order service at full speed, since its batches grow with the load as they would at the peak.
func (p *planner) measureOrders(ctx context.Context) error {
	o := orders.Defaults()
	l := o.Load
	l.Nodes, l.Replicas, l.Size, l.Duration, l.Dir = p.Workload.Replicas, p.Workload.Replicas, p.load.Size, p.load.Duration, p.load.Dir
	l.WarmUp = p.load.WarmUp
	l.UseTLS(p.TLS)
	o.Audit = p.audit
	var cpu, bytes, rates []float64
	for range p.rounds {
		p.display.Say("measuring the order service on %s", loadgen.Plural(l.Nodes, "broker"))
		r, err := orders.Measure(ctx, o, p.start, loadgen.NewDisplay(nil, true))
		if err != nil {
			return err
		}
		cpu, bytes, rates = append(cpu, r.BrokerCPU), append(bytes, r.Bytes), append(rates, r.Rate)
	}
	m := &p.Measured
	m.OrderCPU, m.OrderRate = loadgen.SpreadOf(cpu).Median, loadgen.SpreadOf(rates).Median
	m.OrderBytes = max(loadgen.SpreadOf(bytes).Median-m.StoredBytes, 0)
	return nil
}

func (p *planner) cpuPerRecord(ctx context.Context, brokers, readers int) (seconds float64, err error) {
	l := *p.load
	l.Nodes, l.Replicas, l.Consumers = brokers, brokers, readers
	bytes := int64(float64(l.Rate*l.Cost())*(l.WarmUp+l.Duration).Seconds()) * int64(brokers)
	release, err := p.reserve(ctx, bytes)
	if err != nil {
		return 0, err
	}
	defer release()
	return loadgen.WithTopic(ctx, &l, p.start, func(t *loadgen.Target) (float64, error) {
		r, err := loadgen.MeasureProduce(ctx, t, &l, loadgen.NewDisplay(nil, true))
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return 0, err
		}
		if r.BrokerCPUPerMillion == nil {
			return 0, errors.New("no record was measured; raise --rate or --duration")
		}
		if r.RecordsPerSecond < 0.9*float64(l.Rate) {
			p.warn("This machine did not sustain the measuring rate, which distorts the costs; lower --rate.")
		}
		page, err := t.Metrics(ctx)
		stored := page["teralog_produce_bytes_total"]
		p.Measured.StoredBytes, p.Measured.BatchBytes = loadgen.Over(stored, page["teralog_produce_records_total"]), loadgen.Over(stored, page["teralog_produce_batches_total"])
		return *r.BrokerCPUPerMillion / 1e6, cmp.Or(err, (&outcome{Result: *r}).wrong())
	})
}

func (p *planner) measureDisk(ctx context.Context) error {
	const bytes = 2 << 30
	p.display.Say("measuring the disk")
	release, err := p.reserve(ctx, bytes)
	if err != nil {
		return err
	}
	defer release()
	if strings.HasPrefix(p.Machine.FileSystem, "tmpfs") {
		p.warn("The measured directory is in memory; name a disk with --dir, or give --disk-rate.")
	}
	r, err := baseline.Paced(ctx, p.load.Dir, bytes)
	p.Hardware.DiskRate, p.Measured.DiskRate = r.MBPerSecond*1e6, r.MBPerSecond*1e6
	return err
}

// reserve prepares the disk and the page cache for a run that writes so many bytes.
func (p *planner) reserve(ctx context.Context, bytes int64) (release func(), err error) {
	if err := enoughSpace(p.load.Dir, bytes); err != nil {
		return nil, err
	}
	return host.WarmMemory(ctx, bytes)
}
