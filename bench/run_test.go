package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testenv"
)

// startInside is a Start whose broker lives in this process, on real files. It has no
// metrics to show, and its Kill is a clean stop.
func startInside(dir, listen string, _ ...string) (*Broker, error) {
	var c inproc.Cluster
	if err := c.Start(1, inproc.OnDisk(filepath.Join(dir, "data")), inproc.Settings("listen="+listen)); err != nil {
		return nil, err
	}
	return &Broker{Addr: c.Servers()[0], PID: os.Getpid(), Kill: c.Stop, Stop: c.Stop}, nil
}

// inProcess is startInside for a broker that ends with the test at the latest.
func inProcess(t *testing.T) Start {
	return func(dir, listen string, _ ...string) (*Broker, error) {
		b, err := startInside(dir, listen)
		if err == nil {
			t.Cleanup(func() { b.Stop() })
		}
		return b, err
	}
}

// bench runs a workload to its end and returns the result it printed.
func bench(t *testing.T, args ...string) (r loadgen.Result) {
	t.Helper()
	dir := t.TempDir()
	args = append(args, "--dir", dir, "-o", "json", "-q")
	var out bytes.Buffer
	if err := Run(t.Context(), args, inProcess(t), nil, &out, io.Discard); err != nil {
		t.Fatalf("%v: %v", args, err)
	}
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out.Bytes())
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Fatalf("%v left %v", args, left)
	}
	if r.Errors != 0 || r.FirstError != nil || r.Interrupted || r.Seconds <= 0 || len(r.Intervals) == 0 || r.ClientCores <= 0 {
		t.Fatalf("%v: %+v", args, r)
	}
	return r
}

// TestKeep leaves the broker's files where it says.
func TestKeep(t *testing.T) {
	dir := t.TempDir()
	var notes bytes.Buffer
	args := []string{"produce", "--warm-up", "0s", "--records", "20", "--size", "100", "--keep", "--dir", dir, "-q"}
	if err := Run(t.Context(), args, inProcess(t), nil, io.Discard, &notes); err != nil {
		t.Fatal(err)
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 || !strings.HasSuffix(strings.TrimSpace(notes.String()), filepath.Join(dir, left[0].Name())) {
		t.Fatalf("%v, %v, %q", left, err, notes.String())
	}
}

func TestProduce(t *testing.T) {
	testenv.Medium(t)
	f := func(timed uint64, args ...string) loadgen.Result {
		t.Helper()
		r := bench(t, append([]string{"produce", "--warm-up", "0s", "--records", "20k", "--size", "100"}, args...)...)
		if r.Records != 20_000 || r.Latency == nil || r.Latency.Samples != timed {
			t.Fatalf("%v: %d records, %+v", args, r.Records, r.Latency)
		}
		intervals := int64(0)
		for _, i := range r.Intervals {
			intervals += i.Records
			if i.BrokerMemory < 1<<20 {
				t.Fatalf("a broker of %d bytes", i.BrokerMemory)
			}
		}
		if intervals != r.Records {
			t.Fatalf("the intervals have %d records, the whole %d", intervals, r.Records)
		}
		return r
	}
	l := loadgen.Load{Size: 100, Batch: 64 << 10}
	every := uint64(l.TimedEvery())
	f((20_000 + every - 1) / every)
	f(20_000, "--rate", "100k/s", "--partitions", "3", "--keys", "1k", "--acks", "1", "--producers", "2")
	f(20_000, "--one", "--rate", "1M", "--flush", "interval", "--partitions", "2")
	r := f((20_000+every-1)/every, "--tails", "2", "--group", "2", "--codec", "zstd", "--batch", "64KiB", "-c", "segment.bytes=1MiB")
	if r.TailRecords != 60_000 || r.TailMissing != 0 {
		t.Fatalf("the tails read %d, missing %d", r.TailRecords, r.TailMissing)
	}
	if r.Bytes != 20_000*100 || r.Asked.Codec != "zstd" || r.BrokerCores == nil {
		t.Fatalf("%+v", r)
	}
	r = bench(t, "produce", "--duration", "100ms", "--warm-up", "10ms", "--acks", "0", "--keys", "3", "--size", "0")
	if r.Bytes != r.Records*loadgen.KeyLen || r.Records == 0 {
		t.Fatalf("%d bytes of %d records", r.Bytes, r.Records)
	}
}

func TestConsume(t *testing.T) {
	// Two consumers read 1000 records over and over; each Poll returns whole
	// batches, so they stop past the limit.
	r := bench(t, "consume", "--warm-up", "0s", "--backlog", "100kB", "--size", "100", "--partitions", "2", "--consumers", "2", "--records", "50k")
	if r.Records < 50_000 || r.Bytes != r.Records*100 || r.Latency != nil {
		t.Fatalf("%d records, %d bytes", r.Records, r.Bytes)
	}
}

func TestEndToEnd(t *testing.T) {
	testenv.Medium(t)
	f := func(samples uint64, args ...string) {
		t.Helper()
		r := bench(t, append([]string{"e2e", "--warm-up", "0s", "--records", "300"}, args...)...)
		if r.Latency == nil || r.Latency.Samples != samples || r.Records != int64(samples) || r.AckLatency == nil || r.AckLatency.Samples != 300 {
			t.Fatalf("%v: %d records, %+v, %+v", args, r.Records, r.Latency, r.AckLatency)
		}
	}
	f(300)
	f(600, "--consumers", "2", "--partitions", "3", "--size", "16")
	f(300, "--rate", "10k/s", "--producers", "3", "--keys", "10")
}

func TestIdle(t *testing.T) {
	r := bench(t, "idle", "--connections", "50", "--duration", "1ms")
	if r.Idle == nil || r.Idle.Connections != 50 || r.Idle.OpenedInSecond <= 0 || r.Latency == nil || r.Latency.Samples != 50 {
		t.Fatalf("%+v %+v", r.Idle, r.Latency)
	}
}

func TestBacklog(t *testing.T) {
	r := bench(t, "backlog", "--backlog", "2MB", "--size", "1000", "--partitions", "3", "--duration", "50ms", "--warm-up", "0s")
	b := r.Backlog
	if b == nil || b.Records != 2000 || b.Bytes != 2_000_000 || !b.Cold || b.Undisturbed == nil || b.TailBytes < 2_000_000 || b.TailInCache == nil {
		t.Fatalf("%+v", b)
	}
	if r.AskedRate == nil || *r.AskedRate < 1 {
		t.Fatal("no rate was derived from full speed")
	}
}

// TestFiles writes what was asked for beside the result.
func TestFiles(t *testing.T) {
	dir := t.TempDir()
	csv, page, profile := filepath.Join(dir, "r.csv"), filepath.Join(dir, "r.html"), filepath.Join(dir, "r.prof")
	bench(t, "produce", "--records", "1k", "--warm-up", "0s", "--csv", csv, "--html", page, "--cpu-profile", profile)
	f := func(name, begin string) {
		t.Helper()
		b, err := os.ReadFile(name)
		if err != nil || !strings.HasPrefix(string(b), begin) {
			t.Fatalf("%s begins %.40q: %v", name, b, err)
		}
	}
	f(csv, "at_seconds,")
	f(page, "<!")
	f(profile, "\x1f\x8b")
}

// TestExisting loads a topic that is there already.
func TestExisting(t *testing.T) {
	testenv.Medium(t)
	b, err := inProcess(t)(t.TempDir(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := func(want string, args ...string) string {
		t.Helper()
		var out bytes.Buffer
		args = append(args, "--server", b.Addr, "-q")
		err := Run(t.Context(), args, nil, nil, &out, io.Discard)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Fatalf("%v: %v, want %q", args, err, want)
		}
		return out.String()
	}
	produce := []string{"produce", "--warm-up", "0s", "--records", "1000", "--size", "10"}
	f("", append(produce, "--partitions", "2")...)
	f("", append(produce, "--partitions", "2", "--flush", "sync")...)
	if text := f("", produce...); !strings.Contains(text, "2 partitions") || !strings.Contains(text, "flush=sync") {
		t.Fatal(text)
	}
	f("has 2 partitions, not 1", append(produce, "--partitions", "1")...)
	f("has flush=sync, not async", append(produce, "--flush", "async")...)
	f("has segment.bytes=1GiB, not 512MiB", append(produce, "-c", "segment.bytes=512MiB")...)
	for range 2 {
		f("", append(produce, "--topic", "other", "-c", "flush=sync", "-c", "segment.bytes=536870912", "-c", "segment.age=60m")...)
	}
	text := f("", "consume", "--warm-up", "0s", "--records", "3000", "--backlog", "1GB")
	if !strings.Contains(text, "3,000 in") {
		t.Fatalf("the 3000 records there are were not read:\n%s", text)
	}
	f("without --broker-pid", "idle")

	// A warm-up of records is written, and not counted.
	for _, lasts := range []string{"0s", "1ms"} {
		if text := f("", append(produce, "--topic", "warmed", "--warm-up", lasts, "--warm-up-records", "300")...); !strings.Contains(text, "1,000 in") {
			t.Fatal(text)
		}
	}
	c, err := client.New(client.Options{Servers: []string{b.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if ends, err := c.Offsets(t.Context(), "warmed", client.End()); err != nil || ends[0].Offset != 2*1300 {
		t.Fatalf("%+v, %v", ends, err)
	}
}

// A canceler ends a run at the first line it shows.
type canceler struct {
	cancel context.CancelFunc
	strings.Builder
}

func (c *canceler) Write(b []byte) (int, error) {
	c.cancel()
	return c.Builder.Write(b)
}

// TestInterrupt is Ctrl-C: what was measured is printed, and nothing is left.
func TestInterrupt(t *testing.T) {
	testenv.Medium(t)
	f := func(args ...string) {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		notes, out, dir := &canceler{cancel: cancel}, &bytes.Buffer{}, t.TempDir()
		err := Run(ctx, append(args, "--warm-up", "0s", "--dir", dir, "--duration", "1h"), inProcess(t), nil, out, notes)
		var coded interface{ ExitCode() int }
		if !errors.As(err, &coded) || coded.ExitCode() != 130 || err.Error() != "" {
			t.Fatalf("%v: %v", args, err)
		}
		if !strings.Contains(out.String(), "records/s") || !strings.Contains(notes.String(), "records/s") {
			t.Fatalf("%v printed\n%s\n%s", args, out, notes)
		}
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Fatalf("%v left %v", args, left)
		}
	}
	f("produce", "--size", "100", "--tails", "1")
	f("e2e", "--rate", "100/s")
}

func TestBadCommands(t *testing.T) {
	f := func(want string, args ...string) {
		t.Helper()
		never := func(string, string, ...string) (*Broker, error) { return nil, errors.New("a broker was started") }
		err := Run(t.Context(), args, never, nil, io.Discard, io.Discard)
		var coded interface{ ExitCode() int }
		if err == nil || !strings.Contains(err.Error(), want) || !errors.As(err, &coded) || coded.ExitCode() != 2 {
			t.Fatalf("%v: %v, want %q and exit code 2", args, err, want)
		}
		if strings.Contains(err.Error(), "\n") {
			t.Fatalf("%v: more than a line: %v", args, err)
		}
	}
	f("")
	f(`did you mean "produce"?`, "prodcue")
	f("see teralog bench --help", "xyzzy")
	f("did you mean --size?", "produce", "--sise", "1KiB")
	f("--help lists the flags", "produce", "--xyzzy")
	f(`unexpected argument "t"`, "produce", "t")
	f(`did you mean "async"?`, "produce", "--flush", "asinc")
	f("one of 0, 1, all", "produce", "--acks", "2")
	f(`write it like 250k/s`, "produce", "--rate", "100MB/s")
	f(`write it like 5000, 250k or 1.5M`, "produce", "--records", "many")
	f("is not a size", "produce", "--size", "1 kilo")
	f("is not a duration", "produce", "--duration", "10")
	f("key=value", "produce", "-c", "flush")
	f("--partitions -1: expected 0 to 100000", "produce", "--partitions", "-1")
	f("--in-flight 6: expected 1 to 5", "produce", "--in-flight", "6")
	f("--batch 100: expected 1024 to", "produce", "--batch", "100")
	f("whole milliseconds", "produce", "--linger", "100us")
	f("less than one record a second for each of 4", "produce", "--rate", "3", "--producers", "4")
	f("less than one for each of 4", "produce", "--records", "3", "--producers", "4")
	f("less than one for each of 4", "produce", "--warm-up-records", "3", "--producers", "4")
	f("is smaller than one record", "produce", "--window", "100")
	f("must be more than 0", "produce", "--duration", "0s")
	f("go with --server", "produce", "--broker-pid", "1")
	f("cannot be used with --server", "produce", "--server", "127.0.0.1:1", "--dir", "/")
	f("cannot be used with --server", "produce", "--server", "127.0.0.1:1", "--keep")
	f("at least one consumer", "consume", "--consumers", "0")
	f("at least one consumer", "e2e", "--consumers", "0")
	f("needs 16 bytes", "e2e", "--size", "15")
	f("no acknowledgement to time", "e2e", "--acks", "0")
	f("--producers must be 1", "e2e", "--producers", "2")
	f("descriptors it must be 1 to", "idle", "--connections", "2G")
}

// TestUnreachable says where nobody listens, and does not wait for long.
func TestUnreachable(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	ln.Close()
	err = Run(t.Context(), []string{"produce", "--server", addr}, nil, nil, io.Discard, io.Discard)
	if err == nil || !strings.Contains(err.Error(), addr) {
		t.Fatal(err)
	}
}

func TestHelp(t *testing.T) {
	for _, w := range workloads() {
		if w.summary == "" || w.run == nil {
			continue
		}
		var out bytes.Buffer
		if err := Run(t.Context(), []string{w.name, "--help"}, nil, nil, &out, io.Discard); err != nil {
			t.Fatalf("%s: %v", w.name, err)
		}
		if text := out.String(); !strings.HasPrefix(text, "Usage: teralog bench "+w.name) || !strings.Contains(text, "Flags:") {
			t.Fatalf("%s --help:\n%s", w.name, text)
		}
	}
}

// TestFollow reads what somebody else writes, and only that.
func TestFollow(t *testing.T) {
	b, err := inProcess(t)(t.TempDir(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(client.Options{Servers: []string{b.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.CreateTopic(t.Context(), client.TopicSpec{Name: "bench", Partitions: 1}); err != nil {
		t.Fatal(err)
	}
	p, err := c.NewProducer(client.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	before := make([]byte, 1000) // would count ten times as much
	if _, err := p.Produce(t.Context(), client.Record{Topic: "bench", Value: before}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	writing.Go(func() {
		for ctx.Err() == nil {
			p.Produce(ctx, client.Record{Topic: "bench", Value: make([]byte, 100)})
		}
	})
	var out bytes.Buffer
	err = Run(t.Context(), []string{"consume", "--server", b.Addr, "--follow", "--warm-up", "0s", "--consumers", "3", "--records", "300", "-o", "json", "-q"}, nil, nil, &out, io.Discard)
	cancel()
	writing.Wait()
	if err != nil {
		t.Fatal(err)
	}
	var r loadgen.Result
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		t.Fatal(err)
	}
	if r.Records < 300 || r.Bytes != r.Records*100 {
		t.Errorf("%d records, %d bytes", r.Records, r.Bytes)
	}
}

func TestHelpGivesTheWorkloadsOwnDefaults(t *testing.T) {
	for workload, nodes := range map[string]string{"backup": "1", "txn": "3"} {
		var out strings.Builder
		err := Run(t.Context(), []string{workload, "--help"}, nil, nil, &out, io.Discard)
		if err != nil || !strings.Contains(out.String(), "brokers to start (default "+nodes+")") {
			t.Errorf("%s --help: %v\n%s", workload, err, &out)
		}
	}
}

// A record with headers costs the window what the client says.
func TestHeadersFitTheWindow(t *testing.T) {
	l := loadgen.Load{Size: 100, Keys: 1, Headers: true}
	r := bench(t, "produce", "--size", "100", "--keys", "1", "--headers", "--window", loadgen.Text(l.Cost()), "--warm-up", "0s", "--records", "10")
	asked := r.Asked.Text()
	if r.Bytes != 10*(100+loadgen.KeyLen) || !strings.Contains(asked, "2 headers") || l.Cost() != 100+loadgen.KeyLen+33+48 {
		t.Fatalf("%d bytes of %s that cost %d", r.Bytes, asked, l.Cost())
	}
}
