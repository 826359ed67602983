package loadgen

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/wire"
)

// A Load is what a workload is asked to do. Sizes are in bytes.
type Load struct {
	workload string
	command  string // as it was typed

	server   string          // "": a broker of our own
	pid      int             // of the server, 0: not known
	http     string          // where the server has its metrics
	tlsFiles client.TLSFiles // how to reach the server
	keep     bool            // its files stay
	Dir      string          // where our own broker's directory is made

	sharedCores bool // even a single broker runs on the client's cores

	Nodes      int // brokers to start
	Replicas   int // 0: the default, or what the topic has
	Topic      string
	Partitions int    // 0: 1, or what the topic has
	flush      string // "": the cluster's default, or what the topic has
	Settings   cmdline.Settings

	Size, Keys int64
	Headers    bool // records have orderHeaders
	producers  int
	Consumers  int
	members    int // of a group that reads along
	acks       string
	codec      wire.Codec
	Batch      int64
	buffer     int64 // 0: as window says
	InFlight   int
	Linger     time.Duration
	one        bool // each record waits for the one before it
	follow     bool // read from the end on

	Rate     int64 // records a second, 0: as fast as it goes
	WarmUp   time.Duration
	WarmBy   int64 // records; 0: until warmUp has passed
	Duration time.Duration
	Records  int64 // 0: until duration has passed
	backlog  int64 // bytes to read
	conns    int

	Format, csv, html string
	profile           string
	Quiet             bool

	Login *wire.Credentials // nil: the broker is open

	Serve  []string     // flags for a broker of our own
	refine func() error // of one workload: a further look at what was asked, or nil
}

// defaultWarmUp outlasts the first checkpoints of a new topic, which create and sync files for each partition.
const defaultWarmUp = 15 * time.Second

// NewLoad returns the defaults of a workload.
func NewLoad(workload string) *Load {
	return &Load{workload: workload, Topic: "bench", sharedCores: true, Nodes: 1, Size: 1 << 10, producers: 1, Consumers: 1, acks: "all",
		Batch: 64 << 10, InFlight: 5, WarmUp: defaultWarmUp, Duration: 10 * time.Second, Format: "text"}
}

// newRecordLoad returns the load and flags that the workloads which write records share.
func newRecordLoad(workload, help string) (*Load, *cmdline.Flags) {
	l, f := NewLoad(workload), cmdline.NewFlags(help)
	l.BrokerFlags(f)
	l.TopicFlags(f)
	l.ProducerFlags(f)
	l.outputFlags(f)
	return l, f
}

var (
	acksWords  = []string{"0", "1", "all"}
	FlushWords = []string{"async", "interval", "sync"}
)

// BrokerFlags adds the flags that name running brokers, or choose those to start.
func (l *Load) BrokerFlags(f *cmdline.Flags) {
	f.StringVar(&l.server, "server", "", "running brokers, host:port separated by commas (by default brokers are started)")
	f.IntVar(&l.pid, "broker-pid", 0, "pid of a local broker, to report its CPU and memory")
	f.StringVar(&l.http, "broker-http", "", "host:port of that broker's metrics")
	f.Alias("server", "servers")
	l.tlsFiles.Flags(f.FlagSet)
	f.Lookup("tls").Usage += "; started brokers use it among themselves too"
	f.BoolVar(&l.keep, "keep", false, "keep the started brokers' directory and print its path")
	f.BoolVar(&l.sharedCores, "shared-cores", false, "let the client and a single started broker share all cores (by default each gets half)")
	l.ClusterFlags(f)
}

// UseTLS is the flag --tls.
func (l *Load) UseTLS(on bool) { l.tlsFiles.On = on }

// DefaultNodes returns n, or 1 if the load names running brokers.
func (l *Load) DefaultNodes(n int) int {
	if l.server != "" {
		return 1
	}
	return n
}

// ClusterFlags adds the flags that choose the brokers.
func (l *Load) ClusterFlags(f *cmdline.Flags) {
	f.IntVar(&l.Nodes, "nodes", l.Nodes, "brokers to start")
	f.IntVar(&l.Replicas, "replicas", 0, "replicas of each partition (default 3, or the number of brokers if fewer)")
	f.StringVar(&l.Dir, "dir", "", "parent of the brokers' temporary directory (default: the system's)")
}

// TopicFlags adds the flags that shape the topic.
func (l *Load) TopicFlags(f *cmdline.Flags) {
	f.StringVar(&l.Topic, "topic", l.Topic, "topic; created if it does not exist")
	f.IntVar(&l.Partitions, "partitions", l.Partitions, "partitions of the topic (by default 1, or that of the existing topic)")
	f.Var(flagset.OneOf(&l.flush, FlushWords...), "flush", "when the topic's records are made durable: async, interval or sync (by default that of the cluster, or of the existing topic)")
	f.Var(&l.Settings, "c", "a setting of the topic, key=value; may be repeated")
}

// RecordFlags adds the flags that shape the records.
func (l *Load) RecordFlags(f *cmdline.Flags) {
	f.Var(flagset.Size(&l.Size), "size", "bytes of a record's value")
	f.Var(flagset.Var(&l.Keys, cmdline.ParseCount, cmdline.FormatCount), "keys", "number of distinct keys; 0: no keys")
	f.BoolVar(&l.Headers, "headers", false, "records have two headers, a tenant and a trace, 33 bytes together, which do not count as throughput")
}

// ProducerFlags adds the producers' settings.
func (l *Load) ProducerFlags(f *cmdline.Flags) {
	l.RecordFlags(f)
	f.IntVar(&l.producers, "producers", l.producers, "number of producers, one connection each")
	f.Var(acksFlag{flagset.OneOf(&l.acks, acksWords...)}, "acks", "acknowledgement to wait for: 0 (none), 1 (the leader) or all")
	f.Var(flagset.Var(&l.codec, wire.ParseCodec, wire.Codec.String), "codec", "compression: none, gzip, snappy or zstd; with a codec, values are hex digits that compress about 2:1")
	f.Var(flagset.Size(&l.Batch), "batch", "target batch size in bytes")
	f.Var(flagset.Size(&l.buffer), "window", "unacknowledged bytes per producer (default: 8 batches, or with keys 2 per partition if more, up to 64 MiB; 64 MiB with --rate)")
	f.IntVar(&l.InFlight, "in-flight", l.InFlight, "batches in flight per partition, 1 to 5")
	f.Var(flagset.Duration(&l.Linger), "linger", "how long a batch waits for more records")
}

// WarmUpFlag adds --warm-up.
func (l *Load) WarmUpFlag(f *cmdline.Flags) {
	f.Var(flagset.Duration(&l.WarmUp), "warm-up", "warm-up time, not measured")
}

func (l *Load) timeFlags(f *cmdline.Flags) {
	l.WarmUpFlag(f)
	f.Var(flagset.Var(&l.WarmBy, cmdline.ParseCount, cmdline.FormatCount), "warm-up-records", "warm up with this many records instead")
	f.Var(flagset.Duration(&l.Duration), "duration", "time to measure")
	f.Var(flagset.Var(&l.Records, cmdline.ParseCount, cmdline.FormatCount), "records", "stop after this many records instead")
	f.StringVar(&l.profile, "cpu-profile", "", "write a CPU profile of the client to this file, for go tool pprof")
}

// RateFlag adds --rate.
func (l *Load) RateFlag(f *cmdline.Flags) {
	f.Var(flagset.Var(&l.Rate, ParseRateOrNone, cmdline.FormatCount), "rate", "records a second over all producers, such as 250k/s; latency counts from when a record was due (default: unlimited)")
}

func ParseRateOrNone(s string) (int64, error) {
	if s == "0" {
		return 0, nil
	}
	return cmdline.ParseRate(s)
}

func (l *Load) outputFlags(f *cmdline.Flags) {
	f.Output(&l.Format, "text or json", "text", "json")
	f.StringVar(&l.html, "html", "", "write an HTML report to this file")
	f.StringVar(&l.csv, "csv", "", "write per-second CSV to this file")
	f.BoolVar(&l.Quiet, "q", false, "show no progress")
}

// Check returns an error if what was asked for makes no sense.
func (l *Load) Check() error {
	err := cmp.Or(
		cmdline.Within("partitions", l.Partitions, 0, 100_000),
		cmdline.Within("nodes", l.Nodes, 1, cluster.MaxNodes),
		cmdline.Within("replicas", l.Replicas, 0, math.MaxInt16),
		cmdline.Within("size", l.Size, 0, 15<<20),
		cmdline.Within("keys", l.Keys, 0, 10_000_000),
		cmdline.Within("producers", l.producers, 1, 10_000),
		cmdline.Within("consumers", l.Consumers, 0, 10_000),
		cmdline.Within("group", l.members, 0, 10_000),
		cmdline.Within("batch", l.Batch, 1<<10, wire.MaxBatchBytes),
		cmdline.Within("in-flight", l.InFlight, 1, 5),
	)
	switch {
	case err != nil:
	case l.Linger%time.Millisecond != 0:
		err = fmt.Errorf("--linger %v: must be whole milliseconds", l.Linger)
	case l.Rate > 0 && l.Rate < int64(l.producers):
		err = fmt.Errorf("--rate %d/s is less than one record a second for each of %d producers", l.Rate, l.producers)
	case l.Records > 0 && l.Records < int64(l.producers):
		err = fmt.Errorf("--records %d are less than one for each of %d producers", l.Records, l.producers)
	case l.WarmBy > 0 && l.WarmBy < int64(l.producers):
		err = fmt.Errorf("--warm-up-records %d are less than one for each of %d producers", l.WarmBy, l.producers)
	case l.buffer != 0 && l.buffer < l.Cost():
		err = fmt.Errorf("--window %d is smaller than one record of %d", l.buffer, l.Cost())
	case l.server == "" && l.Replicas > l.Nodes:
		err = fmt.Errorf("--replicas %d requires as many brokers, but --nodes is %d", l.Replicas, l.Nodes)
	case l.server != "" && l.Nodes > 1:
		err = errors.New("--nodes starts local brokers and excludes --server")
	case l.Duration <= 0:
		err = errors.New("--duration must be more than 0")
	case l.server == "" && (l.pid != 0 || l.http != ""):
		err = errors.New("--broker-pid and --broker-http go with --server")
	case l.server == "" && l.tlsFiles != (client.TLSFiles{On: l.tlsFiles.On}):
		err = errors.New("TLS flags other than --tls require --server")
	case l.server != "" && (l.Dir != "" || l.keep):
		err = errors.New("--dir and --keep cannot be used with --server")
	}
	return cmdline.Usage(err)
}

// KeyLen is the length of a key.
const KeyLen = 8

// RecordBytes is what counts as a record's bytes.
func (l *Load) RecordBytes() int64 {
	if l.Keys > 0 {
		return l.Size + KeyLen
	}
	return l.Size
}

// orderHeaders are those of the events of an order.
var orderHeaders = []wire.Header{
	{Key: []byte("tenantId"), Value: []byte("42")},
	{Key: []byte("traceId"), Value: []byte("9e3779b97f4a7c15")},
}

// recordHeaders returns the headers of each record.
func (l *Load) recordHeaders() []wire.Header {
	if l.Headers {
		return orderHeaders
	}
	return nil
}

// Carried is a record's bytes and those of its headers.
func (l *Load) Carried() int64 {
	n := l.RecordBytes()
	for _, h := range l.recordHeaders() {
		n += int64(len(h.Key) + len(h.Value))
	}
	return n
}

// Cost is what a record takes of a producer's window: the client's own sum.
func (l *Load) Cost() int64 { return l.Carried() + 32 + 8*int64(len(l.recordHeaders())) }

// MaxWindow is the most that window is by default, and what a client's buffer is.
const MaxWindow = 64 << 20

// Window is the bytes a producer may have without acknowledgement. At full speed it is
// what closes the loop. At a rate it must not: with a millisecond's worth the load would
// wait for the broker, and make up for a stall by requests as small as ever.
func (l *Load) Window() int64 {
	switch {
	case l.buffer != 0:
		return l.buffer
	case l.Rate > 0:
		return MaxWindow
	}
	batches := int64(8)
	if l.Keys > 0 {
		batches = max(batches, 2*int64(l.Partitions))
	}
	// A small record costs more in the window than in its batch.
	perBatch := max(l.Batch/(l.Carried()+8), 1) * l.Cost()
	return max(min(batches*perBatch, MaxWindow), l.Cost())
}

func (l *Load) producerOptions() client.ProducerOptions {
	acks := [...]client.Acks{client.AcksNone, client.AcksLeader, client.AcksAll}[slices.Index(acksWords, l.acks)]
	return client.ProducerOptions{Acks: acks, Codec: l.codec, BatchBytes: int(l.Batch), BufferBytes: l.Window(), InFlight: l.InFlight, Linger: l.Linger,
		DeliveryTimeout: drainTime}
}

// block is what values are cut out of: long enough that no two close to each
// other are alike, short enough to stay in a core's cache; a power of two.
const block = 256 << 10

// payload returns pseudo-random bytes from which values of length size can be
// cut at any of the first block positions. With a codec they are hexadecimal
// digits.
func (l *Load) payload() []byte {
	var seed [32]byte
	copy(seed[:], "teralog bench")
	b := make([]byte, block+l.Size)
	rand.NewChaCha8(seed).Read(b)
	if l.codec != wire.None {
		for i := range b {
			b[i] = "0123456789abcdef"[b[i]&15]
		}
	}
	return b
}

// keyTable returns the keys, or nil. They are made once, so that a record
// takes no more than a look.
func (l *Load) keyTable() [][]byte {
	if l.Keys == 0 {
		return nil
	}
	all := make([]byte, 0, l.Keys*KeyLen)
	keys := make([][]byte, l.Keys)
	for i := range keys {
		all = fmt.Appendf(all, "%08x", uint32(i)*2654435761) // spread, so that neighbours lie apart
		keys[i] = all[i*KeyLen : (i+1)*KeyLen : (i+1)*KeyLen]
	}
	return keys
}

// A measuring runs one workload on a target, showing how it goes.
type measuring func(ctx context.Context, t *Target, l *Load, d *Display) (*Result, error)

// execute is the life of a command: flags are read, a broker is found, the
// workload runs, the result is written. Interrupted, it still writes what it
// has.
func (l *Load) execute(ctx context.Context, f *cmdline.Flags, args []string, start Start, out, notes io.Writer, run measuring) (err error) {
	if err := f.Parse(args, out); err != nil {
		return err
	}
	l.command = strings.Join(append([]string{"teralog bench", l.workload}, args...), " ")
	if err := l.Check(); err != nil {
		return err
	}
	if l.refine != nil {
		if err := l.refine(); err != nil {
			return err
		}
	}
	t, err := l.Open(start)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	r, err := run(ctx, t, l, NewDisplay(notes, l.Quiet))
	if r != nil {
		err = errors.Join(err, r.write(l, out))
	}
	if t.keep {
		fmt.Fprintf(notes, "the broker's files are in %s\n", t.Dir)
	}
	if ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)) {
		return cmdline.ErrInterrupted
	}
	return err
}

// An acksFlag also takes -1, Kafka's spelling of all.
type acksFlag struct{ flag.Value }

func (a acksFlag) Set(s string) error {
	if s == "-1" {
		s = "all"
	}
	return a.Value.Set(s)
}
