package coord

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/text/spelling"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A FlushMode says when a topic's appended records are made durable.
type FlushMode uint8

// The flush modes.
const (
	FlushAsync    FlushMode = iota // in the background, off the append path
	FlushInterval                  // produce waits where bytes or age of the unflushed records reach their bound
	FlushSync                      // before the acknowledgement
)

// A TimeType says which clock a record's time is from.
type TimeType uint8

// The time types.
const (
	EventTime  TimeType = iota // the producer's
	AppendTime                 // the broker's stamp clock at the append
)

// A CleanupPolicy says how a topic's old records are removed.
type CleanupPolicy uint8

// The cleanup policies.
const (
	CleanupDelete        CleanupPolicy = iota // by retention
	CleanupCompact                            // when a newer record has the same key
	CleanupCompactDelete                      // both
)

// Compacts reports whether the topic is compacted.
func (p CleanupPolicy) Compacts() bool { return p != CleanupDelete }

// Deletes reports whether retention applies.
func (p CleanupPolicy) Deletes() bool { return p != CleanupCompact }

// A Validation says how much of a batch the leader checks.
type Validation uint8

// The kinds of validation.
const (
	ValidateRecords Validation = iota // every record
	ValidateHeader                    // the header and the checksums
)

// A Priority says in which order an overloaded broker sheds topics.
type Priority uint8

// The values of the setting priority.
const (
	PriorityNormal Priority = iota
	PriorityLow
	PriorityHigh
)

// An AuditMode says which data access goes to the audit trail.
type AuditMode uint8

// The bits of the setting audit.
const (
	AuditReads AuditMode = 1 << iota
	AuditWrites
)

// A TopicConfig is what a topic's settings mean, defaults filled in. Sizes are
// in bytes.
type TopicConfig struct {
	CacheBytes        int64 // of one partition; 0: no limit
	Flush             FlushMode
	FlushBytes        int64
	FlushInterval     time.Duration
	SegmentBytes      int64
	SegmentAge        time.Duration
	RetentionBytes    int64         // of one partition; 0: no limit
	RetentionAge      time.Duration // by append time; 0: no limit
	MaxBatchBytes     int64
	IndexInterval     int64
	TimeType          TimeType
	ProducerRetention time.Duration
	QuotaBytes        int64 // a second, of the topic on one node; 0: no limit of its own
	QuotaRequests     int64

	MinISR            int64
	MinRacks          int64 // see Topic.MinRacks
	ReplicaLagTime    time.Duration
	ReplicaLagRecords int64  // 0: no limit
	Pool              string // "": the brokers without a pool
	LeaderRack        string // "": no preference
	DelayTarget       string // the topic that gets the records when they are due; "": none

	BacklogGroups string // separated by commas; see Topic.BacklogGroups
	BacklogBytes  int64  // of one group in all partitions; 0: no limit
	queues        string // see Topic.Queues
	expiresQueues bool

	Cleanup            CleanupPolicy
	CompactionLag      time.Duration
	MaxCompactionLag   time.Duration // 0: no limit
	TombstoneRetention time.Duration
	DirtyRatio         float64

	Compression  wire.Codec // that leaders apply; see also KeepsCodecs
	uncompressed bool       // Compression is None because the setting asks for that

	Validate    Validation
	Priority    Priority
	Audit       AuditMode
	AuditAhead  bool   // audit.flush=ahead
	Owner       string // the user whose partition quota the topic uses; "": none
	Protected   bool
	Mirror      MirrorRole
	TrashPeriod time.Duration // 0: no trash

	Hold      bool  // an open hold; see Held
	HoldUntil int64 // the end of a dated hold, in Unix milliseconds; 0: none

	IndexKeys    bool
	IndexHeaders string // names, ascending and separated by commas; "": none

	DedupHeader string // "": none
	DedupWindow time.Duration

	Tiered              bool
	LocalRetentionBytes int64         // of one partition; 0: no limit
	LocalRetentionAge   time.Duration // 0: no limit

	// How far a produced record's time may be from the broker's clock; 0: no limit.
	MaxTimeAhead, MaxTimeBehind time.Duration

	// RetentionWaits and TombstonesWait say that RetentionAge and TombstoneRetention are the
	// built-in periods, which wait for groups and queues. A period that a user has set does not.
	RetentionWaits, TombstonesWait bool

	AllowsRepartition bool // see KeyRepartition

	chosen settingSet // see Chosen
}

// A TopicSetting documents one key of a topic's settings.
type TopicSetting struct {
	Key     string
	Default string
	Bounds  string // the values it takes, inclusive
	Doc     string
	Level   Level // the feature level that it needs

	// Varies says that leaving the setting unset differs from setting it to Default. So it
	// travels to another cluster only where a user has chosen it.
	Varies bool

	optional bool // it may be none
	parse    func(*TopicConfig, string) error
	inside   func(*TopicConfig) bool // within the bounds
	format   func(*TopicConfig) string
}

// none is how a limit that does not apply is written.
const none = "none"

const day = 24 * time.Hour

// maxSettingValue bounds the bytes of a value, inclusive.
const maxSettingValue = 64

// nameSettings have bounds of their own instead.
var nameSettings = []string{"owner", keyDelayTarget, keyIndexHeaders, keyBacklogGroups, KeyBacklogQueues}

// topicSettings has one row per key, ascending. A bound may be moved in a later
// version: it holds for what is asked, not for what is already stored.
var topicSettings = sortSettings(slices.Concat(baseSettings, queueSettings), slices.Concat(level7Settings, dedupSettings))

// sortSettings merges the settings of each feature level, from feature.MinLevel on.
func sortSettings(levels ...[]TopicSetting) (all []TopicSetting) {
	for n, settings := range levels {
		for _, s := range settings {
			s.Level = Level(feature.MinLevel + n)
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b TopicSetting) int { return strings.Compare(a.Key, b.Key) })
	return all
}

func findSetting(key string) *TopicSetting {
	for n := range topicSettings {
		if topicSettings[n].Key == key {
			return &topicSettings[n]
		}
	}
	return nil
}

// defaultConfig is the configuration of a topic without settings.
var defaultConfig = func() (c TopicConfig) {
	for _, s := range topicSettings {
		if err := s.parse(&c, s.Default); err != nil {
			panic(fmt.Sprintf("BUG: default of %s: %v", s.Key, err))
		}
	}
	return c
}()

const keyMinISR = "min.insync.replicas"

var baseSettings = []TopicSetting{
	limit(size("cache.bytes", none, 1<<20, 1<<50, func(c *TopicConfig) *int64 { return &c.CacheBytes },
		"newest bytes of a partition that stay in the page cache once they are durable; older ones are read from disk. With none, followers keep 16MiB unless the topic is compacted")),
	varying(withDefault("sync", choice(KeyFlush, []string{"async", "interval", "sync"}, func(c *TopicConfig) *FlushMode { return &c.Flush },
		"when records are made durable: in the background, within hard bounds, or before the acknowledgement"))),
	size("flush.bytes", "64MiB", 4<<10, 1<<40, func(c *TopicConfig) *int64 { return &c.FlushBytes },
		"unflushed bytes of a partition at which async starts a flush and interval makes produce wait"),
	duration("flush.interval", "1s", time.Millisecond, time.Hour, func(c *TopicConfig) *time.Duration { return &c.FlushInterval },
		"age of unflushed records at which async starts a flush and interval makes produce wait"),
	size("index.interval", "4KiB", 64, 1<<20, func(c *TopicConfig) *int64 { return &c.IndexInterval },
		"bytes of log between two index entries"),
	size("max.batch.bytes", "1MiB", 1<<10, 16<<20-64<<10, func(c *TopicConfig) *int64 { return &c.MaxBatchBytes },
		"the largest batch accepted, as compressed, header included"),
	duration("producer.retention", "1d", time.Minute, 3650*day, func(c *TopicConfig) *time.Duration { return &c.ProducerRetention },
		"how long an idle idempotent producer is remembered; at least twice its delivery timeout"),
	limit(size("quota.bytes", none, 1<<10, 1<<50, func(c *TopicConfig) *int64 { return &c.QuotaBytes },
		"bytes per second produced and fetched on each broker, across all clients; none uses the broker's topic-bytes")),
	limit(measure("quota.requests", none, 1, 1_000_000_000, func(c *TopicConfig) *int64 { return &c.QuotaRequests }, parseWhole, formatWhole,
		"produced batches and fetch responses of the topic per second, on one node; the node's topic-requests if none")),
	varying(limit(duration(keyRetentionAge, "7d", time.Second, 36500*day, func(c *TopicConfig) *time.Duration { return &c.RetentionAge },
		"a segment is deleted once its newest record was appended this long ago; if unset, up to seven days later while a group or queue has not read it"))),
	limit(size("retention.bytes", none, 1<<10, 1<<60, func(c *TopicConfig) *int64 { return &c.RetentionBytes },
		"size of a partition above which its oldest segments are deleted")),
	varying(duration(keySegmentAge, "7d", time.Second, 3650*day, func(c *TopicConfig) *time.Duration { return &c.SegmentAge },
		"age at which a segment rolls; if unset, at most a quarter of retention.age")),
	size("segment.bytes", "1GiB", 4<<10, 2047<<20, func(c *TopicConfig) *int64 { return &c.SegmentBytes },
		"size at which a segment rolls; at least max.batch.bytes"),
	choice("time.type", []string{"event", "append"}, func(c *TopicConfig) *TimeType { return &c.TimeType },
		"source of record timestamps: the producer's clock, or the broker's at append"),
	choice("cleanup.policy", []string{"delete", "compact", "compact,delete"}, func(c *TopicConfig) *CleanupPolicy { return &c.Cleanup },
		"how old records are removed: by retention, by keeping only the latest record of each key, or both"),
	measure("compaction.dirty.ratio", "0.5", 0, 1, func(c *TopicConfig) *float64 { return &c.DirtyRatio }, parseRatio, formatRatio,
		"uncompacted share of a partition at which compaction starts"),
	duration("compaction.lag", "0s", 0, 36500*day, func(c *TopicConfig) *time.Duration { return &c.CompactionLag },
		"age below which a record is never compacted away"),
	limit(duration("compaction.max.lag", none, time.Millisecond, 36500*day, func(c *TopicConfig) *time.Duration { return &c.MaxCompactionLag },
		"age of an uncompacted record at which compaction starts, whatever the dirty ratio")),
	limit(duration("local.retention.age", none, time.Second, 36500*day, func(c *TopicConfig) *time.Duration { return &c.LocalRetentionAge },
		"with tier=on, age at which an uploaded segment is removed from the brokers' disks")),
	limit(size("local.retention.bytes", none, 1, 1<<60, func(c *TopicConfig) *int64 { return &c.LocalRetentionBytes },
		"with tier=on, local size of a partition above which uploaded segments are removed from the brokers' disks")),
	measure(keyMinISR, "1", 1, MaxReplicas, func(c *TopicConfig) *int64 { return &c.MinISR }, parseWhole, formatWhole,
		"in-sync replicas needed to commit a record; the default is 2 for topics with three or more replicas"),
	choice(KeyMirrorRole, []string{"none", "sealed", "target", "restoring"}, func(c *TopicConfig) *MirrorRole { return &c.Mirror },
		"who writes the topic: clients, no one, a mirror, or a restore; set by the mirror and backup commands"),
	{
		Key: "pool", Default: none, Bounds: "NAME, " + none,
		Doc:    "the pool of brokers that holds the topic; none means the brokers without a pool",
		parse:  parsePool,
		inside: func(*TopicConfig) bool { return true },
		format: func(c *TopicConfig) string { return cmp.Or(c.Pool, none) },
	},
	choice("audit", []string{"off", "reads", "writes", "on"}, func(c *TopicConfig) *AuditMode { return &c.Audit },
		"which access to the topic's records goes to the audit trail; on means both"),
	choice("priority", []string{"normal", "low", "high"}, func(c *TopicConfig) *Priority { return &c.Priority },
		"an overloaded broker refuses traffic to topics of low priority first, and of high priority last"),
	{
		Key: "owner", Default: none, Bounds: "user:NAME, " + none,
		Doc:    "the user whose partition quota the topic uses; with logins, its creator by default",
		parse:  parseOwner,
		inside: func(*TopicConfig) bool { return true },
		format: formatOwner,
	},
	toggle("protected", "false", "true", func(c *TopicConfig) *bool { return &c.Protected },
		"refuse to delete the topic"),
	limit(measure("replica.lag.records", none, 1, 1<<50, func(c *TopicConfig) *int64 { return &c.ReplicaLagRecords }, parseWhole, formatWhole,
		"records that a follower may be behind before it leaves the ISR")),
	duration("replica.lag.time", "5s", 100*time.Millisecond, time.Hour, func(c *TopicConfig) *time.Duration { return &c.ReplicaLagTime },
		"time without catching up after which a follower leaves the ISR"),
	toggle("tier", "off", "on", func(c *TopicConfig) *bool { return &c.Tiered },
		"upload sealed segments to object storage; cannot be turned off again"),
	varying(duration(keyTombstoneRetention, "1d", 0, 36500*day, func(c *TopicConfig) *time.Duration { return &c.TombstoneRetention },
		"how long a tombstone stays readable after it was first compacted; if unset, up to seven days longer while a group or queue has not read it")),
	limit(duration("trash.period", none, time.Second, 3650*day, func(c *TopicConfig) *time.Duration { return &c.TrashPeriod },
		"how long the topic can be undeleted after it is deleted")),
	choice("validate", []string{"records", "header"}, func(c *TopicConfig) *Validation { return &c.Validate },
		"what the leader checks before it appends a batch: every record, or only the header and checksums"),
	optionalName(keyDelayTarget, wire.ValidName, func(c *TopicConfig) *string { return &c.DelayTarget },
		"makes this a delay topic: each record moves to the named topic at the time in its deliver-at or delay header"),
	optionalName("leader.rack", validRack, func(c *TopicConfig) *string { return &c.LeaderRack },
		"the rack whose in-sync replicas are preferred as leaders"),
	varying(limit(duration(KeyMaxTimeAhead, "1h", time.Millisecond, 36500*day, func(c *TopicConfig) *time.Duration { return &c.MaxTimeAhead },
		"with time.type=event, refuse a batch with a record this far ahead of the brokers' clocks; the default of retry and dead-letter topics is none"))),
	limit(duration("time.max.behind", none, time.Millisecond, 36500*day, func(c *TopicConfig) *time.Duration { return &c.MaxTimeBehind },
		"with time.type=event, refuse a batch with a record this far behind the broker's clock")),
	limit(size(keyBacklogBytes, none, 1<<10, 1<<60, func(c *TopicConfig) *int64 { return &c.BacklogBytes },
		"backlog of one of the backlog.groups, in all partitions together, at which producers are refused; they are slowed from half of it")),
	{
		Key: keyBacklogGroups, Default: none, Bounds: "GROUP,..., " + none,
		Doc:    "the groups that the topic must not outrun: retention keeps what they have not committed",
		parse:  parseBacklogGroups,
		inside: func(*TopicConfig) bool { return true },
		format: func(c *TopicConfig) string { return cmp.Or(c.BacklogGroups, none) },
	},
	measure(KeyMinRacks, "1", 1, MaxReplicas, func(c *TopicConfig) *int64 { return &c.MinRacks }, parseWhole, formatWhole,
		"racks that the in-sync replicas must span to commit a record"),
	holdSetting,
	holdUntilSetting,
	indexHeadersSetting,
	indexKeysSetting,
	toggle("audit.flush", "sync", "ahead", func(c *TopicConfig) *bool { return &c.AuditAhead },
		"what an audited read or write waits for: its own record, or a notice that covers the next few seconds"),
	compressionSetting,
}

// KeyRepartition is the topic setting that permits a compacted topic to have records from before its partitions were added.
const KeyRepartition = "compaction.repartition"

var level7Settings = []TopicSetting{
	toggle(KeyRepartition, "refuse", "allow", func(c *TopicConfig) *bool { return &c.AllowsRepartition },
		"whether a compacted topic may have records from before partitions were added; a key that moves keeps its old value in its old partition"),
}

// TopicSettings lists every key a topic's settings may have, ascending.
func TopicSettings() []TopicSetting { return slices.Clone(topicSettings) }

// choice is a setting that names one of a few values, the first by default; the
// field holds the index of the value.
func choice[T ~uint8](key string, values []string, field func(*TopicConfig) *T, doc string) TopicSetting {
	return TopicSetting{
		Key: key, Default: values[0], Bounds: strings.Join(values, ", "), Doc: doc,
		parse: func(c *TopicConfig, s string) error {
			n := slices.Index(values, s)
			if n < 0 {
				return fmt.Errorf("%.40q is not one of %s", s, strings.Join(values, ", "))
			}
			*field(c) = T(n)
			return nil
		},
		inside: func(c *TopicConfig) bool { return true },
		format: func(c *TopicConfig) string { return values[*field(c)] },
	}
}

// optionalName is a setting whose field holds a name, or "" for none.
func optionalName(key string, valid func(string) bool, field func(*TopicConfig) *string, doc string) TopicSetting {
	return TopicSetting{
		Key: key, Default: none, Bounds: "NAME, " + none, Doc: doc,
		parse: func(c *TopicConfig, s string) error {
			if !valid(s) {
				return fmt.Errorf("%.40q is not a valid name", s)
			}
			if *field(c) = s; s == none {
				*field(c) = ""
			}
			return nil
		},
		inside: func(*TopicConfig) bool { return true },
		format: func(c *TopicConfig) string { return cmp.Or(*field(c), none) },
	}
}

// toggle is a setting that is off by default.
func toggle(key, off, on string, field func(*TopicConfig) *bool, doc string) TopicSetting {
	return TopicSetting{
		Key: key, Default: off, Bounds: off + ", " + on, Doc: doc,
		parse: func(c *TopicConfig, s string) error {
			if s != off && s != on {
				return fmt.Errorf("%.40q is neither %s nor %s", s, off, on)
			}
			*field(c) = s == on
			return nil
		},
		inside: func(*TopicConfig) bool { return true },
		format: func(c *TopicConfig) string {
			if *field(c) {
				return on
			}
			return off
		},
	}
}

func parseOwner(c *TopicConfig, s string) error {
	if c.Owner = ""; s == none {
		return nil
	}
	c.Owner = strings.TrimPrefix(s, "user:")
	return wire.CheckPrincipal(c.Owner)
}

func formatOwner(c *TopicConfig) string {
	if c.Owner == "" {
		return none
	}
	return "user:" + c.Owner
}

func parsePool(c *TopicConfig, s string) error {
	if !wire.ValidName(s) {
		return fmt.Errorf("%.40q is not a name of A-Z a-z 0-9 . _ -", s)
	}
	if c.Pool = s; s == none {
		c.Pool = ""
	}
	return nil
}

func parseRatio(s string) (float64, error) {
	r, err := strconv.ParseFloat(s, 64)
	if err != nil {
		return 0, fmt.Errorf("%.40q is not a number", s)
	}
	return r, nil
}

func formatRatio(r float64) string { return strconv.FormatFloat(r, 'g', -1, 64) }

func size(key, def string, least, most int64, field func(*TopicConfig) *int64, doc string) TopicSetting {
	return measure(key, def, least, most, field, units.ParseSize, units.FormatSize, doc)
}

func duration(key, def string, least, most time.Duration, field func(*TopicConfig) *time.Duration, doc string) TopicSetting {
	return measure(key, def, least, most, field, units.ParseDuration, units.FormatDuration, doc)
}

func parseWhole(s string) (int64, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%.40q is not a whole number", s)
	}
	return n, nil
}

func formatWhole(n int64) string { return strconv.FormatInt(n, 10) }

func measure[T ~int64 | ~float64](key, def string, least, most T, field func(*TopicConfig) *T, parse func(string) (T, error), format func(T) string, doc string) TopicSetting {
	return TopicSetting{
		Key: key, Default: def, Bounds: format(least) + " to " + format(most), Doc: doc,
		parse: func(c *TopicConfig, s string) (err error) {
			*field(c), err = parse(s)
			return err
		},
		inside: func(c *TopicConfig) bool { return least <= *field(c) && *field(c) <= most },
		format: func(c *TopicConfig) string { return format(*field(c)) },
	}
}

// limit lets a measure be none, which its field holds as 0.
func limit(s TopicSetting) TopicSetting {
	parse, inside, format := s.parse, s.inside, s.format
	unlimited := format(new(TopicConfig)) // how the zero of the field reads
	s.Bounds += ", or " + none
	s.optional = true
	s.parse = func(c *TopicConfig, v string) error {
		if v == none {
			return parse(c, unlimited)
		}
		if err := parse(c, v); err != nil {
			return err
		}
		if format(c) == unlimited {
			return fmt.Errorf("%.40q keeps nothing; write %s for no limit", v, none)
		}
		return nil
	}
	s.inside = func(c *TopicConfig) bool { return format(c) == unlimited || inside(c) }
	s.format = func(c *TopicConfig) string {
		if v := format(c); v != unlimited {
			return v
		}
		return none
	}
	return s
}

// parseSettings returns what the settings mean on top of the inherited ones, and
// the settings ascending by key. The error is INVALID_SETTING and names the
// key, its bounds or the nearest known key.
func parseSettings(given []wire.Setting, inherited ...wire.Setting) (TopicConfig, []wire.Setting, error) {
	c, sorted, err := readSettings(given, inherited...)
	if err != nil {
		return c, nil, err
	}
	for _, s := range topicSettings {
		if !s.inside(&c) {
			return c, nil, wire.Errorf(wire.CodeInvalidSetting, "%s=%s is out of bounds; it takes %s", s.Key, s.format(&c), s.Bounds)
		}
	}
	if c.DelayTarget != "" && (c.Tiered || c.Cleanup.Compacts() || c.Mirror == MirrorTarget) {
		return c, nil, wire.Errorf(wire.CodeInvalidSetting, "a topic with delay.target cannot be compacted, tiered or a mirror's copy")
	}
	if c.Tiered && c.Cleanup.Compacts() {
		return c, nil, wire.Errorf(wire.CodeInvalidSetting, "tier=on requires cleanup.policy=delete: compacted topics are not tiered")
	}
	if c.MaxCompactionLag > 0 && c.MaxCompactionLag < c.CompactionLag {
		return c, nil, wire.Errorf(wire.CodeInvalidSetting, "compaction.max.lag is below compaction.lag")
	}
	if c.MaxBatchBytes > c.SegmentBytes {
		return c, nil, wire.Errorf(wire.CodeInvalidSetting, "max.batch.bytes=%s is above segment.bytes=%s: a batch must fit in one segment",
			units.FormatSize(c.MaxBatchBytes), units.FormatSize(c.SegmentBytes))
	}
	if err := c.checkDedup(); err != nil {
		return c, nil, err
	}
	return c, sorted, nil
}

// readSettings is parseSettings without the bounds: what was accepted once can
// be read by every later version, wherever that one draws the bounds.
func readSettings(given []wire.Setting, inherited ...wire.Setting) (TopicConfig, []wire.Setting, error) {
	c := defaultConfig
	sorted := slices.Clone(given)
	slices.SortFunc(sorted, func(a, b wire.Setting) int { return strings.Compare(a.Key, b.Key) })
	native, err := flatten(sorted, inherited)
	if err != nil {
		return c, nil, err
	}
	for _, kv := range native {
		s := findSetting(kv.Key)
		if s == nil {
			return c, nil, unknownSetting(kv.Key)
		}
		if len(kv.Value) > maxSettingValue && !slices.Contains(nameSettings, kv.Key) {
			return c, nil, wire.Errorf(wire.CodeInvalidSetting, "the value of %s has %d bytes; at most %d are allowed", kv.Key, len(kv.Value), maxSettingValue)
		}
		if err := s.parse(&c, kv.Value); err != nil {
			return c, nil, wire.Errorf(wire.CodeInvalidSetting, "%s: %v; it takes %s", kv.Key, err, s.Bounds)
		}
		c.chosen |= setOf(kv.Key)
	}
	c.deriveUnset()
	if c.MaxBatchBytes > c.SegmentBytes && limitsBatchToSegment(sorted, inherited) {
		c.MaxBatchBytes = c.SegmentBytes
	}
	if c.DelayTarget != "" { // a record that was taken, lost and sent again would be delivered twice
		c.Flush = FlushSync
	}
	return c, sorted, nil
}

func unknownSetting(key string) error {
	known := make([]string, len(topicSettings))
	for i, s := range topicSettings {
		known[i] = s.Key
	}
	if near := spelling.Nearest(key, known); near != "" {
		return wire.Errorf(wire.CodeInvalidSetting, "unknown setting %.60q; did you mean %q?", key, near)
	}
	return wire.Errorf(wire.CodeInvalidSetting, "unknown setting %.60q; valid settings are %s", key, strings.Join(known, ", "))
}

// Storage returns what the partition logs are to be opened with.
func (c TopicConfig) Storage() storage.Options {
	// Tiered storage and the delay coordinator move the log start themselves.
	if !c.Cleanup.Deletes() || c.Tiered || c.DelayTarget != "" || c.Held() && !mem.Mutant("retention ignores a hold") {
		c.RetentionBytes, c.RetentionAge = 0, 0
	}
	return storage.Options{
		SegmentBytes:      c.SegmentBytes,
		SegmentAge:        c.SegmentAge,
		IndexInterval:     int(c.IndexInterval),
		CacheBytes:        c.CacheBytes,
		RetentionBytes:    c.RetentionBytes,
		RetentionAge:      c.RetentionAge,
		ProducerRetention: c.ProducerRetention,
		AppendTime:        c.TimeType == AppendTime,
		Compacted:         c.Cleanup.Compacts(),
	}
}

// Settings lists every setting with its value, ascending by key. Creating a
// topic with them gives the same values again, all of them as chosen.
func (c TopicConfig) Settings() []wire.Setting {
	all := make([]wire.Setting, len(topicSettings))
	for i, s := range topicSettings {
		all[i] = wire.Setting{Key: s.Key, Value: s.format(&c)}
	}
	return all
}
