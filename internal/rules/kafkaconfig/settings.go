package kafkaconfig

import (
	"math"
	"strings"
)

// Prefix begins the stored key of each of Kafka's settings.
const Prefix = "kafka."

// The settings that have rules of their own.
const (
	CleanupPolicy   = "cleanup.policy"
	CompressionType = "compression.type"
	MinISR          = "min.insync.replicas"
	RemoteStorage   = "remote.storage.enable"

	flushMessages = "flush.messages"
	flushMillis   = "flush.ms"
)

// A Setting is one of Kafka's topic settings.
type Setting struct {
	Name    string
	Broker  string // the broker setting that holds its default; "": none
	Native  string // the key of its counterpart; "": none
	Default string // if it has no counterpart
	Retired bool   // Kafka 4 no longer has it
	Values
}

const (
	maxLong = "9223372036854775807"
	century = 36500 * 24 * 3600 * 1000 // in milliseconds
)

// All lists the settings of Kafka 4.4, and those that only Kafka 3 has.
var All = []Setting{
	{Name: CleanupPolicy, Broker: "log.cleanup.policy", Native: CleanupPolicy, Values: policies},
	{Name: "compression.gzip.level", Broker: "compression.gzip.level", Default: "-1", Values: integers(-1, 9)},
	{Name: "compression.lz4.level", Broker: "compression.lz4.level", Default: "9", Values: integers(1, 17)},
	{Name: CompressionType, Broker: CompressionType, Native: CompressionType, Values: words("producer", "uncompressed", "gzip", "lz4", "snappy", "zstd")},
	{Name: "compression.zstd.level", Broker: "compression.zstd.level", Default: "3", Values: integers(-131072, 22)},
	{Name: "delete.retention.ms", Broker: "log.cleaner.delete.retention.ms", Native: "tombstone.retention", Values: longs(0).millis(0, century)},
	{Name: "errors.deadletterqueue.group.enable", Default: "false", Values: booleans},
	{Name: "file.delete.delay.ms", Broker: "log.segment.delete.delay.ms", Default: "60000", Values: longs(0)},
	{Name: flushMessages, Broker: "log.flush.interval.messages", Default: maxLong, Values: longs(0)},
	{Name: flushMillis, Broker: "log.flush.interval.ms", Native: "flush.interval", Values: longs(0).millis(1, 3600_000)},
	{Name: "follower.replication.throttled.replicas", Values: replicaLists},
	{Name: "index.interval.bytes", Broker: "log.index.interval.bytes", Native: "index.interval", Values: ints(0).bytes(64, 1<<20)},
	{Name: "leader.replication.throttled.replicas", Values: replicaLists},
	{Name: "local.retention.bytes", Broker: "log.local.retention.bytes", Native: "local.retention.bytes", Values: longs(-2).bytes(1, 1<<60).orNone("-2")},
	{Name: "local.retention.ms", Broker: "log.local.retention.ms", Native: "local.retention.age", Values: longs(-2).millis(1000, century).orNone("-2")},
	{Name: "max.compaction.lag.ms", Broker: "log.cleaner.max.compaction.lag.ms", Native: "compaction.max.lag", Values: longs(1).millis(1, century).orNone(maxLong)},
	{Name: "max.decompressed.message.bytes", Broker: "max.decompressed.message.bytes", Default: "2147483639",
		Values: integers(1, 2147483639)},
	{Name: "max.message.bytes", Broker: "message.max.bytes", Native: "max.batch.bytes", Values: ints(0).bytes(1<<10, 16<<20-64<<10)},
	{Name: "message.downconversion.enable", Retired: true, Values: booleans},
	{Name: "message.format.version", Retired: true, Values: formatVersions},
	{Name: "message.timestamp.after.max.ms", Broker: "log.message.timestamp.after.max.ms", Native: "time.max.ahead", Values: timeBounds},
	{Name: "message.timestamp.before.max.ms", Broker: "log.message.timestamp.before.max.ms", Native: "time.max.behind", Values: timeBounds},
	{Name: "message.timestamp.difference.max.ms", Retired: true, Values: longs(0)},
	{Name: "message.timestamp.type", Broker: "log.message.timestamp.type", Native: "time.type", Values: timeTypes},
	{Name: "min.cleanable.dirty.ratio", Broker: "log.cleaner.min.cleanable.ratio", Native: "compaction.dirty.ratio", Values: ratios},
	{Name: "min.compaction.lag.ms", Broker: "log.cleaner.min.compaction.lag.ms", Native: "compaction.lag", Values: longs(0).millis(0, century)},
	{Name: MinISR, Broker: MinISR, Native: MinISR, Values: ints(1)},
	{Name: "preallocate", Broker: "log.preallocate", Default: "false", Values: booleans},
	{Name: "remote.copy.lag.bytes", Broker: "log.remote.copy.lag.bytes", Default: "-1", Values: longs(-1)},
	{Name: "remote.copy.lag.ms", Broker: "log.remote.copy.lag.ms", Default: "0", Values: longs(-1)},
	{Name: "remote.log.copy.disable", Default: "false", Values: booleans},
	{Name: "remote.log.delete.on.disable", Default: "false", Values: booleans},
	{Name: RemoteStorage, Native: "tier", Values: tiering},
	{Name: "retention.bytes", Broker: "log.retention.bytes", Native: "retention.bytes", Values: longs(math.MinInt64).bytes(1<<10, 1<<60).orNone("-1")},
	{Name: "retention.ms", Broker: "log.retention.ms", Native: "retention.age", Values: longs(-1).millis(1000, century).orNone("-1")},
	{Name: "segment.bytes", Broker: "log.segment.bytes", Native: "segment.bytes", Values: ints(14).bytes(4<<10, 2047<<20)},
	{Name: "segment.index.bytes", Broker: "log.index.size.max.bytes", Default: "10485760", Values: ints(4)},
	{Name: "segment.jitter.ms", Broker: "log.roll.jitter.ms", Default: "0", Values: longs(0)},
	{Name: "segment.ms", Broker: "log.roll.ms", Native: "segment.age", Values: longs(1).millis(1000, century/10)},
	{Name: "unclean.leader.election.enable", Broker: "unclean.leader.election.enable", Default: "false", Values: booleans},
}

// Key returns the key under which s is stored.
func (s *Setting) Key() string { return Prefix + s.Name }

// Named returns the topic setting of that name, or nil.
func Named(name string) *Setting {
	return find(func(s *Setting) bool { return s.Name == name })
}

// DefaultedBy returns the topic setting whose default a broker setting holds, or nil.
func DefaultedBy(name string) *Setting {
	return find(func(s *Setting) bool { return s.Broker == name && name != "" })
}

// Stored returns the setting of a stored key, or nil if the key is not one of Kafka's.
func Stored(key string) *Setting {
	if name, ok := strings.CutPrefix(key, Prefix); ok {
		return Named(name)
	}
	return nil
}

// For returns the setting that has this stored key or this counterpart, or nil.
func For(key string) *Setting {
	if s := Stored(key); s != nil || key == "" {
		return s
	}
	return find(func(s *Setting) bool { return s.Native == key })
}

func find(match func(*Setting) bool) *Setting {
	for i := range All {
		if match(&All[i]) {
			return &All[i]
		}
	}
	return nil
}

// NativeKey returns the counterpart of a stored key, or else the key itself. Keys with
// the same result replace each other.
func NativeKey(key string) string {
	if s := Stored(key); s != nil && s.Native != "" {
		return s.Native
	}
	return key
}
