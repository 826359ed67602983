package bench

import (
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
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A load is what a workload is asked to do. Sizes are in bytes.
type load struct {
	workload string
	command  string // as it was typed

	server   string          // "": a broker of our own
	pid      int             // of the server, 0: not known
	http     string          // where the server has its metrics
	tlsFiles client.TLSFiles // how to reach the server
	keep     bool            // its files stay
	dir      string          // where our own broker's directory is made

	sharedCores bool // even a single broker runs on the client's cores

	nodes      int // brokers to start
	replicas   int // 0: the default, or what the topic has
	topic      string
	partitions int    // 0: 1, or what the topic has
	flush      string // "": async, or what the topic has
	settings   settings

	size, keys int64
	headers    bool // records have orderHeaders
	producers  int
	consumers  int
	members    int // of a group that reads along
	acks       string
	codec      wire.Codec
	batch      int64
	buffer     int64 // 0: as window says
	inFlight   int
	linger     time.Duration
	one        bool // each record waits for the one before it
	follow     bool // read from the end on

	rate     int64 // records a second, 0: as fast as it goes
	warmUp   time.Duration
	warmBy   int64 // records; 0: until warmUp has passed
	duration time.Duration
	records  int64 // 0: until duration has passed
	backlog  int64 // bytes to read
	conns    int

	format, csv, html string
	profile           string
	quiet             bool

	login *wire.Credentials // nil: the broker is open

	serve  []string     // flags for a broker of our own
	refine func() error // of one workload: a further look at what was asked, or nil
}

// newLoad returns the defaults of a workload.
func newLoad(workload string) *load {
	return &load{workload: workload, topic: "bench", sharedCores: true, nodes: 1, size: 1 << 10, producers: 1, consumers: 1, acks: "all",
		batch: 64 << 10, inFlight: 5, warmUp: 2 * time.Second, duration: 10 * time.Second, format: "text"}
}

var (
	acksWords  = []string{"0", "1", "all"}
	flushWords = []string{"async", "interval", "sync"}
)

func (l *load) brokerFlags(f *flags) {
	f.StringVar(&l.server, "server", "", "running brokers, host:port separated by commas (by default brokers are started)")
	f.IntVar(&l.pid, "broker-pid", 0, "pid of a local broker, to report its CPU and memory")
	f.StringVar(&l.http, "broker-http", "", "host:port of that broker's metrics")
	wire.AliasFlag(f.FlagSet, "server", "servers")
	l.tlsFiles.Flags(f.FlagSet)
	f.BoolVar(&l.keep, "keep", false, "keep the started brokers' directory and print its path")
	f.BoolVar(&l.sharedCores, "shared-cores", false, "let the client and a single started broker share all cores (by default each gets half)")
	l.clusterFlags(f)
}

func (l *load) clusterFlags(f *flags) {
	f.IntVar(&l.nodes, "nodes", l.nodes, "brokers to start")
	f.IntVar(&l.replicas, "replicas", 0, "replicas of each partition (default 3, or the number of brokers if fewer)")
	f.StringVar(&l.dir, "dir", "", "parent of the brokers' temporary directory (default: the system's)")
}

func (l *load) topicFlags(f *flags) {
	f.StringVar(&l.topic, "topic", l.topic, "topic; created if it does not exist")
	f.IntVar(&l.partitions, "partitions", l.partitions, "partitions of the topic (by default 1, or that of the existing topic)")
	f.Var(oneOf(&l.flush, flushWords...), "flush", "when the topic's records are made durable: async, interval or sync (by default async, or that of the existing topic)")
	f.Var(&l.settings, "c", "a setting of the topic, key=value; may be repeated")
}

func size(to *int64) value[int64] { return value[int64]{to, wire.ParseSize, wire.FormatSize} }

func duration(to *time.Duration) value[time.Duration] {
	return value[time.Duration]{to, wire.ParseDuration, wire.FormatDuration}
}

func (l *load) recordFlags(f *flags) {
	f.Var(size(&l.size), "size", "bytes of a record's value")
	f.Var(value[int64]{&l.keys, parseCount, formatCount}, "keys", "number of distinct keys; 0: no keys")
	f.BoolVar(&l.headers, "headers", false, "records have two headers, a tenant and a trace, 33 bytes together, which do not count as throughput")
}

func (l *load) producerFlags(f *flags) {
	l.recordFlags(f)
	f.IntVar(&l.producers, "producers", l.producers, "number of producers, one connection each")
	f.Var(oneOf(&l.acks, acksWords...), "acks", "acknowledgement to wait for: 0 (none), 1 (the leader) or all")
	f.Var(value[wire.Codec]{&l.codec, wire.ParseCodec, wire.Codec.String}, "codec", "compression: none, gzip, snappy or zstd; with a codec, values are hex digits that compress about 2:1")
	f.Var(size(&l.batch), "batch", "target batch size in bytes")
	f.Var(size(&l.buffer), "window", "unacknowledged bytes per producer (default: 8 batches, or with keys 2 per partition if more, up to 64 MiB; 64 MiB with --rate)")
	f.IntVar(&l.inFlight, "in-flight", l.inFlight, "batches in flight per partition, 1 to 5")
	f.Var(duration(&l.linger), "linger", "how long a batch waits for more records")
}

func (l *load) timeFlags(f *flags) {
	f.Var(duration(&l.warmUp), "warm-up", "warm-up time, not measured")
	f.Var(value[int64]{&l.warmBy, parseCount, formatCount}, "warm-up-records", "warm up with this many records instead")
	f.Var(duration(&l.duration), "duration", "time to measure")
	f.Var(value[int64]{&l.records, parseCount, formatCount}, "records", "stop after this many records instead")
	f.StringVar(&l.profile, "cpu-profile", "", "write a CPU profile of the client to this file, for go tool pprof")
}

func (l *load) rateFlag(f *flags) {
	f.Var(value[int64]{&l.rate, parseRateOrNone, formatCount}, "rate", "records a second over all producers, such as 250k/s; latency counts from when a record was due (default: unlimited)")
}

func parseRateOrNone(s string) (int64, error) {
	if s == "0" {
		return 0, nil
	}
	return parseRate(s)
}

func (l *load) outputFlags(f *flags) {
	f.Var(oneOf(&l.format, "text", "json"), "o", "text or json")
	f.StringVar(&l.html, "html", "", "write an HTML report to this file")
	f.StringVar(&l.csv, "csv", "", "write per-second CSV to this file")
	f.BoolVar(&l.quiet, "q", false, "show no progress")
}

// check returns an error if what was asked for makes no sense.
func (l *load) check() error {
	for _, b := range []struct {
		flag           string
		v, least, most int64
	}{
		{"partitions", int64(l.partitions), 0, 100_000},
		{"nodes", int64(l.nodes), 1, cluster.MaxNodes},
		{"replicas", int64(l.replicas), 0, math.MaxInt16},
		{"size", l.size, 0, 15 << 20},
		{"keys", l.keys, 0, 10_000_000},
		{"producers", int64(l.producers), 1, 10_000},
		{"consumers", int64(l.consumers), 0, 10_000},
		{"group", int64(l.members), 0, 10_000},
		{"batch", l.batch, 1 << 10, wire.MaxBatchBytes},
		{"in-flight", int64(l.inFlight), 1, 5},
	} {
		if b.v < b.least || b.v > b.most {
			return usage{fmt.Errorf("--%s %d: expected %d to %d", b.flag, b.v, b.least, b.most)}
		}
	}
	var err error
	switch {
	case l.linger%time.Millisecond != 0:
		err = fmt.Errorf("--linger %v: must be whole milliseconds", l.linger)
	case l.rate > 0 && l.rate < int64(l.producers):
		err = fmt.Errorf("--rate %d/s is less than one record a second for each of %d producers", l.rate, l.producers)
	case l.records > 0 && l.records < int64(l.producers):
		err = fmt.Errorf("--records %d are less than one for each of %d producers", l.records, l.producers)
	case l.warmBy > 0 && l.warmBy < int64(l.producers):
		err = fmt.Errorf("--warm-up-records %d are less than one for each of %d producers", l.warmBy, l.producers)
	case l.buffer != 0 && l.buffer < l.cost():
		err = fmt.Errorf("--window %d is smaller than one record of %d", l.buffer, l.cost())
	case l.server == "" && l.replicas > l.nodes:
		err = fmt.Errorf("--replicas %d requires as many brokers, but --nodes is %d", l.replicas, l.nodes)
	case l.server != "" && l.nodes > 1:
		err = errors.New("--nodes starts local brokers and excludes --server")
	case l.duration <= 0:
		err = errors.New("--duration must be more than 0")
	case l.server == "" && (l.pid != 0 || l.http != ""):
		err = errors.New("--broker-pid and --broker-http go with --server")
	case l.server == "" && l.tlsFiles != (client.TLSFiles{}):
		err = errors.New("TLS flags require --server")
	case l.server != "" && (l.dir != "" || l.keep):
		err = errors.New("--dir and --keep cannot be used with --server")
	}
	if err != nil {
		return usage{err}
	}
	return nil
}

// keyLen is the length of a key.
const keyLen = 8

// recordBytes is what counts as a record's bytes.
func (l *load) recordBytes() int64 {
	if l.keys > 0 {
		return l.size + keyLen
	}
	return l.size
}

// orderHeaders are those of the events of an order.
var orderHeaders = []wire.Header{
	{Key: []byte("tenantId"), Value: []byte("42")},
	{Key: []byte("traceId"), Value: []byte("9e3779b97f4a7c15")},
}

// recordHeaders returns the headers of each record.
func (l *load) recordHeaders() []wire.Header {
	if l.headers {
		return orderHeaders
	}
	return nil
}

// carried is a record's bytes and those of its headers.
func (l *load) carried() int64 {
	n := l.recordBytes()
	for _, h := range l.recordHeaders() {
		n += int64(len(h.Key) + len(h.Value))
	}
	return n
}

// cost is what a record takes of a producer's window: the client's own sum.
func (l *load) cost() int64 { return l.carried() + 32 + 8*int64(len(l.recordHeaders())) }

// maxWindow is the most that window is by default, and what a client's buffer is.
const maxWindow = 64 << 20

// window is the bytes a producer may have without acknowledgement. At full speed it is
// what closes the loop. At a rate it must not: with a millisecond's worth the load would
// wait for the broker, and make up for a stall by requests as small as ever.
func (l *load) window() int64 {
	switch {
	case l.buffer != 0:
		return l.buffer
	case l.rate > 0:
		return maxWindow
	}
	batches := int64(8)
	if l.keys > 0 {
		batches = max(batches, 2*int64(l.partitions))
	}
	// A small record costs more in the window than in its batch.
	perBatch := max(l.batch/(l.carried()+8), 1) * l.cost()
	return max(min(batches*perBatch, maxWindow), l.cost())
}

func (l *load) producerOptions() client.ProducerOptions {
	acks := [...]client.Acks{client.AcksNone, client.AcksLeader, client.AcksAll}[slices.Index(acksWords, l.acks)]
	return client.ProducerOptions{Acks: acks, Codec: l.codec, BatchBytes: int(l.batch), BufferBytes: l.window(), InFlight: l.inFlight, Linger: l.linger,
		DeliveryTimeout: drainTime}
}

// block is what values are cut out of: long enough that no two close to each
// other are alike, short enough to stay in a core's cache; a power of two.
const block = 256 << 10

// payload returns pseudo-random bytes from which values of length size can be
// cut at any of the first block positions. With a codec they are hexadecimal
// digits.
func (l *load) payload() []byte {
	var seed [32]byte
	copy(seed[:], "teralog bench")
	b := make([]byte, block+l.size)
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
func (l *load) keyTable() [][]byte {
	if l.keys == 0 {
		return nil
	}
	all := make([]byte, 0, l.keys*keyLen)
	keys := make([][]byte, l.keys)
	for i := range keys {
		all = fmt.Appendf(all, "%08x", uint32(i)*2654435761) // spread, so that neighbours lie apart
		keys[i] = all[i*keyLen : (i+1)*keyLen : (i+1)*keyLen]
	}
	return keys
}

// A measuring runs one workload on a target, showing how it goes.
type measuring func(ctx context.Context, t *target, l *load, d *Display) (*Result, error)

// execute is the life of a command: flags are read, a broker is found, the
// workload runs, the result is written. Interrupted, it still writes what it
// has.
func (l *load) execute(ctx context.Context, f *flags, args []string, start Start, out, notes io.Writer, run measuring) (err error) {
	switch err := f.parse(args, out); {
	case errors.Is(err, flag.ErrHelp):
		return nil
	case err != nil:
		return err
	}
	l.command = strings.Join(append([]string{"teralog bench", l.workload}, args...), " ")
	if err := l.check(); err != nil {
		return err
	}
	if l.refine != nil {
		if err := l.refine(); err != nil {
			return err
		}
	}
	t, err := l.open(start)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	r, err := run(ctx, t, l, NewDisplay(notes, l.quiet))
	if r != nil {
		err = errors.Join(err, r.write(l, out))
	}
	if t.keep {
		fmt.Fprintf(notes, "the broker's files are in %s\n", t.dir)
	}
	if ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)) {
		return interrupted{}
	}
	return err
}
