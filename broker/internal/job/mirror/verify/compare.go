package verify

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

const (
	// pageBytes is the most that a comparison reads from each side.
	pageBytes = 2 << 20
	// sharedBytes is divided among the comparisons in progress. Small tiered segments cost
	// round trips and few bytes, so many partitions must be read at once.
	sharedBytes = 16 << 20
)

// A comparison reads one page of a partition from both clusters. It reads the copy first,
// which therefore cannot be ahead of an intact source.
type comparison struct {
	r         *upstream.Instance
	link      meta.Link
	partition int32
	from      wire.Offset
	maxBytes  uint32 // of each side

	copied, source reading
	page           mirrorcheck.Page
}

// A reading is what one side has from the start of the page.
type reading struct {
	mirrorcheck.Records
	start, stable, end wire.Offset
	bytes              int // fetched from Kafka
}

// ComparePage compares a partition from an offset on. It also returns the bytes that it has fetched from Kafka.
func ComparePage(co *task.Coro, in *upstream.Instance, l meta.Link, partition int32, from wire.Offset) (*mirrorcheck.Page, int, error) {
	c := &comparison{r: in, link: l, partition: partition, from: from, maxBytes: pageBytes}
	err := co.Steps(c.readCopy, c.readSource, c.compare)
	return &c.page, c.source.bytes, err
}

// Report compares a page as one of n comparisons in progress. A fatal error becomes the page's difference.
func Report(co *task.Coro, in *upstream.Instance, l meta.Link, partition int32, from wire.Offset, n int) (*mirrorcheck.Page, error) {
	c := &comparison{r: in, link: l, partition: partition, from: from, maxBytes: uint32(min(pageBytes, sharedBytes/n))}
	c.page.Shared = true
	err := co.Steps(c.readCopy, c.readSource, c.compare)
	if _, ok := errors.AsType[host.Fatal](err); ok {
		return &mirrorcheck.Page{Next: from, Difference: err.Error()}, nil
	}
	return &c.page, err
}

func (c *comparison) request(topic wire.TopicID) *wire.FetchRequest {
	req := logRequest(wire.PartitionID{Topic: topic, Partition: c.partition}, c.from, c.maxBytes)
	req.ReadCommitted, req.MaxWaitMillis = true, 10
	return req
}

func (c *comparison) readCopy(co *task.Coro) error {
	result, err := fetchLocal(co, c.r.Host, c.request(c.link.Topic.ID))
	if err == nil {
		err = c.digest(co, &c.copied, result)
	}
	return host.About("the copy", err)
}

// soleResult copies the records out of the buffer that resp aliases.
func soleResult(resp *wire.FetchResponse, err error) (wire.FetchResult, error) {
	if err != nil || len(resp.Partitions) != 1 {
		return wire.FetchResult{}, cmp.Or(err, upstream.ErrOtherPartitions)
	}
	r := resp.Partitions[0]
	r.Data = slices.Clone(r.Data)
	return r, nil
}

// digest hashes a native response on the pool.
func (c *comparison) digest(co *task.Coro, into *reading, r wire.FetchResult) error {
	*into = reading{start: r.LogStart, stable: r.Stable, end: r.End}
	switch r.Code {
	case wire.CodeOK, wire.CodeOutOfRange:
		return c.r.OnPool(co, func() error { return into.read(r.Data, r.Aborted, c.from) })
	case wire.CodeCorrupt:
		return host.Fatalf("offsets %d to %d are damaged", r.CorruptFrom, r.CorruptTo-1)
	}
	return r.Code
}

func (r *reading) read(data []byte, aborted []wire.AbortedTxn, from wire.Offset) (err error) {
	if r.Records, err = mirrorcheck.Read(data, aborted, max(from, r.start)); err != nil {
		return host.Fatalf("%w", err)
	}
	return nil
}

func (c *comparison) readSource(co *task.Coro) error {
	if c.page.CopyEnd, c.page.Promoted = c.copied.end, c.link.Promoted(); c.page.Promoted {
		c.page.CopyEnd = c.link.Forks[c.partition]
	}
	source := c.r.Upstream
	switch t, err := source.RecentTopic(co, c.link.Topic.Name, wire.PartitionID{Topic: c.link.Source, Partition: c.partition}); {
	case err != nil:
		return err
	case t.Code != wire.CodeOK && t.Code != wire.CodeUnknownTopic:
		return fmt.Errorf("source: %w", t.Code)
	case int(c.partition) >= len(t.Partitions):
		return host.Fatalf("the source does not have this partition")
	case t.ID != c.link.Source:
		return upstream.ErrRecreated
	default:
		return c.readLeader(co, t)
	}
}

func (c *comparison) readLeader(co *task.Coro, t wire.TopicMeta) error {
	leader := t.Partitions[c.partition]
	to := upstream.Route{Addr: c.r.Upstream.Addr(leader.Leader), Number: upstream.CheckRoute}
	if c.r.FromKafka() && to.Addr != "" {
		return c.r.Upstream.CallKafka(co, to, func(conn *kafkasource.Conn) error { return c.readKafka(conn, leader.Epoch) })
	}
	result, err := fetchSource(co, c.r.Upstream, t, c.request(t.ID))
	if err == nil {
		err = c.digest(co, &c.source, result)
	}
	return host.About("the source", err)
}

// readKafka blocks. Its wait allows for a read from Kafka's tiered storage.
func (c *comparison) readKafka(conn *kafkasource.Conn, epoch wire.Epoch) error {
	at := kafkasource.Position{ID: wire.PartitionID{Topic: c.link.Source, Partition: c.partition}, Epoch: epoch, Offset: c.from, Copied: c.page.CopyEnd, LastEpoch: wire.NoEpoch}
	wait := upstream.FetchWait
	if c.from >= c.page.CopyEnd {
		wait = 0
	}
	resp, err := conn.Fetch([]kafkasource.Position{at}, int32(c.maxBytes), wait)
	if err != nil {
		return err
	}
	defer resp.Release()
	r, converter := &resp.Results[0], kafkasource.Converter{ID: at.ID, End: c.from, Now: math.MaxInt64}
	if r.Err != nil && r.Err != wire.CodeOutOfRange {
		return upstream.Classify(r.Err)
	}
	r.Split(meta.SplitsOf(c.r.Image(), wire.PartitionID{Topic: c.link.Topic.ID, Partition: c.partition}), c.from)
	if err := converter.Read(r); err != nil && len(converter.Data) == 0 {
		return upstream.Classify(err)
	}
	c.source = reading{start: r.Start, stable: r.Stable, end: r.End, bytes: len(r.Records)}
	return c.source.read(converter.Data, []wire.AbortedTxn{{Producer: kafkasource.AbortedProducer, Last: math.MaxInt64}}, c.from)
}

func (c *comparison) compare(co *task.Coro) error {
	p, config := &c.page, c.link.Topic.Config
	cleanup := mirrorcheck.Cleanup{Compacts: config.Cleanup.Compacts(), Start: c.copied.start, Expired: math.MinInt64}
	if config.Cleanup.Deletes() && config.RetentionBytes > 0 {
		cleanup.Expired = math.MaxInt64
	} else if config.Cleanup.Deletes() && config.RetentionAge > 0 {
		cleanup.Expired = c.r.Now().Wall - config.RetentionAge.Milliseconds()
	}
	if p.Promoted && c.from >= p.CopyEnd { // the rest is the copy's own
		c.copied.Records = mirrorcheck.Records{Next: math.MaxInt64}
	} else if p.Promoted {
		c.copied.Next = min(c.copied.Next, p.CopyEnd)
	}
	id := wire.PartitionID{Topic: c.link.Topic.ID, Partition: c.partition}
	p.Stopped, p.Gap = !c.r.Pulls() || c.r.FailureOf(id) != nil, meta.GapOf(c.r.Image(), id).String()
	switch p.SourceEnd = c.source.stable; {
	case c.source.end < p.CopyEnd:
		p.Next, p.Difference = c.from, fmt.Sprintf("the source ends at offset %d, the copy at %d", c.source.end, p.CopyEnd)
	case c.from < c.source.start:
		p.Next = c.source.start
	default:
		if c.source.Differs(c.copied.Records) {
			var err error
			if cleanup.Erased, err = c.erased(co); err != nil {
				return err
			}
		}
		p.Compare(c.source.Records, c.copied.Records, cleanup)
	}
	return nil
}

// CountPartitions lists the source's topics that the mirror has, or should have.
func CountPartitions(co *task.Coro, r *upstream.Instance) (map[string]int, error) {
	topics, err := r.Upstream.Metadata(co, nil)
	if err != nil {
		return nil, err
	}
	counts := map[string]int{}
	return counts, host.Each(co, topics, func(co *task.Coro, t wire.TopicMeta) error {
		if _, linked := meta.LinkOf(r.Image(), r.Name, t.Name); !linked {
			if t.Code != wire.CodeOK || !r.MatchesTopic(t.Name) {
				return nil
			}
			if d, err := r.Upstream.Describe(co, t); err != nil || upstream.IsDelayTopic(d.Settings) {
				return host.About("topic "+t.Name, err)
			}
		}
		counts[t.Name] = len(t.Partitions)
		return nil
	})
}
