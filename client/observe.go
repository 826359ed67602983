package client

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/teralog/teralog/wire"
)

// An Activity is what a Sample reports. Later versions may add some.
type Activity string

// The activities, and the fields of their samples besides Err.
const (
	ActivityConnect Activity = "connect" // one dial and login: Addr, Duration
	ActivityProduce Activity = "produce" // the final result of a batch: Topic, Partition, Records, Duration
	ActivitySend    Activity = "send"    // one attempt to store a batch: Topic, Partition, Records, Bytes, Duration
	ActivityFetch   Activity = "fetch"   // a partition's share of a response: Topic, Partition, Bytes
	ActivityConsume Activity = "consume" // records of one batch leave the buffer: Topic, Partition, Records
	ActivityReset   Activity = "reset"   // ConsumerOptions.Reset moved a position, because of Err: Topic, Partition
	ActivityAssign  Activity = "assign"  // a new generation of a group, or with Err a lost membership: Group
	ActivityRetry   Activity = "retry"   // any other request failed and is repeated
)

// A Sample is one measurement for Options.Metrics.
type Sample struct {
	Activity    Activity
	Addr, Group string
	Topic       string
	Partition   int32 // valid with a Topic
	Records     int
	Bytes       int           // as sent, so after compression
	Duration    time.Duration // for ActivityProduce, since the batch's first record was accepted
	Err         error
}

// warnInterval keeps an outage from flooding the log. Failures in between are logged
// at the debug level.
const warnInterval = time.Second

// An observer passes samples to the application's hook and logger, either of which may
// be nil. It is safe for concurrent use.
type observer struct {
	metrics func(Sample)
	logger  *slog.Logger

	mu       sync.Mutex
	warnedAt map[Activity]time.Time
}

func newObserver(o *Options) *observer {
	return &observer{metrics: o.Metrics, logger: o.Logger, warnedAt: map[Activity]time.Time{}}
}

func (o *observer) enabled() bool { return o.metrics != nil || o.logger != nil }

func (o *observer) observe(s Sample) {
	if o.metrics != nil {
		o.metrics(s)
	}
	switch {
	case o.logger == nil:
	case s.Activity == ActivityReset: // records are skipped or repeated, so each one counts
		o.log(slog.LevelWarn, "position reset", s)
	case s.Activity == ActivityAssign && s.Err != nil:
		o.log(slog.LevelWarn, "group membership lost", s)
	case s.Activity == ActivityAssign:
		o.log(slog.LevelInfo, "new group assignment", s)
	case s.Activity == ActivityRetry: // routine while a coordinator loads
		o.log(o.limit(slog.LevelInfo, s.Activity), "retrying a request", s)
	case s.Err != nil:
		o.log(o.limit(slog.LevelWarn, s.Activity), string(s.Activity)+" failed", s)
	case s.Activity == ActivityConnect:
		o.log(slog.LevelDebug, "connected", s)
	}
}

func (o *observer) observePartition(a Activity, c *cursor, s Sample) {
	s.Activity, s.Topic, s.Partition = a, c.topic, c.id.Partition
	o.observe(s)
}

// observeFetch reports a partition's data.
func (o *observer) observeFetch(c *cursor, r *wire.FetchResult) {
	if len(r.Data) > 0 {
		o.observePartition(ActivityFetch, c, Sample{Bytes: len(r.Data)})
	}
}

// limit returns level for an activity once per warnInterval, and otherwise the debug level.
func (o *observer) limit(level slog.Level, a Activity) slog.Level {
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.warnedAt[a]) < warnInterval {
		return slog.LevelDebug
	}
	o.warnedAt[a] = time.Now()
	return level
}

func (o *observer) log(level slog.Level, message string, s Sample) {
	var attrs []slog.Attr
	switch {
	case s.Addr != "":
		attrs = append(attrs, slog.String("addr", s.Addr))
	case s.Group != "":
		attrs = append(attrs, slog.String("group", s.Group))
	case s.Topic != "":
		attrs = append(attrs, slog.String("topic", s.Topic), slog.Int("part", int(s.Partition)))
	}
	if s.Err != nil {
		attrs = append(attrs, slog.Any("err", s.Err))
	}
	o.logger.LogAttrs(context.Background(), level, message, attrs...)
}
