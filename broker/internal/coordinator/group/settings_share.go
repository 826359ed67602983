package group

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/internal/schema/recordfilter"
)

// ShareSettings are the settings in force for a share group.
type ShareSettings struct {
	Session, Interval time.Duration
	Lock              time.Duration
	MaxDeliveries     int16 // 0: no limit
	MaxRecords        int   // unfinished ones in memory, per partition
	ReadCommitted     bool
	Renew             bool
	ByKey             bool
	Strict            bool // with ByKey: a key also waits behind its dead letter
	DeadLetters       bool
	Backoff           []time.Duration // after the first release, the second and so on; the last repeats
	Filter            *recordfilter.QueueFilter

	// A group without an offset starts at the earliest record, or else at the first that is
	// no older than ResetAge. With 0 that is the log end.
	ResetEarliest bool
	ResetAge      time.Duration
	ResetGiven    bool // else it starts at the earliest in a topic that names it in backlog.groups
}

const (
	shareSessionSetting  = "share.session.timeout.ms"
	shareIntervalSetting = "share.heartbeat.interval.ms"
	resetSetting         = "share.auto.offset.reset"
	isolationSetting     = "share.isolation.level"
	orderSetting         = "share.order"
	backoffSetting       = "share.backoff.ms"
	filterSetting        = "share.filter"
	deliveriesSetting    = "share.delivery.count.limit"

	maxBackoff      = 24 * time.Hour
	maxBackoffSteps = 32
)

// A shareSetting is one row of shareSettings. parse says what it wants if it fails.
type shareSetting struct {
	name, byDefault string
	kind            kafkaconfig.Type
	parse           func(s *ShareSettings, value string) error
}

// shareSettings is in order of name. The two that set nothing tune the assignor in Kafka.
var shareSettings = []shareSetting{
	{"share.assignment.interval.ms", "1000", kafkaconfig.Int, func(_ *ShareSettings, v string) error {
		return parseMillis(new(time.Duration), v, 0, maxSessionTimeout)
	}},
	{"share.assignor.offload.enable", "true", kafkaconfig.Boolean, func(_ *ShareSettings, v string) error {
		return parseChoice(new(bool), v, "false", "true")
	}},
	{resetSetting, "earliest", kafkaconfig.String, parseReset},
	{backoffSetting, "0", kafkaconfig.List, parseBackoff},
	{"share.dead.letters", "true", kafkaconfig.Boolean, func(s *ShareSettings, v string) error {
		return parseChoice(&s.DeadLetters, v, "false", "true")
	}},
	{deliveriesSetting, "5", kafkaconfig.Int, func(s *ShareSettings, v string) error {
		return parseNumber(&s.MaxDeliveries, v, 0, math.MaxInt16)
	}},
	{filterSetting, recordfilter.NoQueueFilter, kafkaconfig.String, func(s *ShareSettings, v string) (err error) {
		s.Filter, err = recordfilter.ParseQueueFilter(v)
		return err
	}},
	{shareIntervalSetting, "5000", kafkaconfig.Int, func(s *ShareSettings, v string) error {
		return parseMillis(&s.Interval, v, minHeartbeatInterval, maxSessionTimeout)
	}},
	{isolationSetting, "read_committed", kafkaconfig.String, func(s *ShareSettings, v string) error {
		return parseChoice(&s.ReadCommitted, v, "read_uncommitted", "read_committed")
	}},
	{orderSetting, "none", kafkaconfig.String, parseOrder},
	{"share.partition.max.record.locks", "2000", kafkaconfig.Int, func(s *ShareSettings, v string) error {
		return parseNumber(&s.MaxRecords, v, 100, state.MaxRecords)
	}},
	{"share.record.lock.duration.ms", "30000", kafkaconfig.Int, func(s *ShareSettings, v string) error {
		return parseMillis(&s.Lock, v, time.Second, time.Hour)
	}},
	{"share.renew.acknowledge.enable", "true", kafkaconfig.Boolean, func(s *ShareSettings, v string) error {
		return parseChoice(&s.Renew, v, "false", "true")
	}},
	{shareSessionSetting, "45000", kafkaconfig.Int, func(s *ShareSettings, v string) error {
		return parseMillis(&s.Session, v, minSessionTimeout, maxSessionTimeout)
	}},
}

// strictDefaults replace those of shareSettings under share.order=strict.
var strictDefaults = map[string]string{
	backoffSetting:    "100,500,1000,2000,5000,10000,30000",
	deliveriesSetting: "0",
}

// oldDefaults replace those of shareSettings below feature.SafeQueueDefaults, except in a strict queue.
var oldDefaults = map[string]string{
	resetSetting:     "latest",
	isolationSetting: "read_uncommitted",
}

// Strict reports whether share.order is strict.
func (s Settings) Strict() bool { return strings.EqualFold(s.share[orderSetting], "strict") }

func (s Settings) defaultOf(row shareSetting) string {
	if value, differs := strictDefaults[row.name]; differs && s.Strict() {
		return value
	}
	if value, differs := oldDefaults[row.name]; differs && s.level < feature.SafeQueueDefaults && !s.Strict() {
		return value
	}
	return row.byDefault
}

func parseOrder(s *ShareSettings, value string) error {
	s.Strict = strings.EqualFold(value, "strict")
	s.ByKey = s.Strict || strings.EqualFold(value, "key")
	if !s.ByKey && !strings.EqualFold(value, "none") {
		return errors.New("want none, key or strict")
	}
	return nil
}

func parseNumber[N int | int16 | int64](field *N, value string, least, most N) error {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < int64(least) || n > int64(most) {
		return fmt.Errorf("want %d to %d", least, most)
	}
	*field = N(n)
	return nil
}

func parseMillis(field *time.Duration, value string, least, most time.Duration) error {
	var n int64
	err := parseNumber(&n, value, least.Milliseconds(), most.Milliseconds())
	*field = time.Duration(n) * time.Millisecond
	return err
}

func parseChoice(field *bool, value, off, on string) error {
	if *field = strings.EqualFold(value, on); !*field && !strings.EqualFold(value, off) {
		return fmt.Errorf("want %s or %s", off, on)
	}
	return nil
}

func parseBackoff(s *ShareSettings, value string) error {
	steps := strings.SplitN(value, ",", maxBackoffSteps+1)
	s.Backoff = make([]time.Duration, len(steps))
	for i, step := range steps {
		step = strings.TrimSpace(step)
		if d, err := time.ParseDuration(step); err == nil && d%time.Millisecond == 0 {
			step = fmt.Sprint(d.Milliseconds())
		}
		if err := parseMillis(&s.Backoff[i], step, 0, maxBackoff); err != nil || i == maxBackoffSteps {
			return fmt.Errorf("want up to %d waits of 0 to %d, separated by commas, or with units as in 1s,30s", maxBackoffSteps, maxBackoff.Milliseconds())
		}
	}
	return nil
}

// digitGroup matches what follows a thousands separator and is no plausible wait of its own.
var digitGroup = regexp.MustCompile(`\d,\s*0\d\d(\D|$)`)

// decimalComma matches a wait without a unit right before one that has a unit, as in 1,5s.
var decimalComma = regexp.MustCompile(`(^|,)\s*\d+,\d+[a-z]+\s*(,|$)`)

// plainBackoff returns a valid share.backoff.ms in milliseconds, which every release reads.
// Only new values are checked for thousands separators: a stored one keeps its meaning.
func plainBackoff(value string, waits []time.Duration) (string, error) {
	if digitGroup.MatchString(value) {
		return "", errors.New("a comma separates waits, not thousands; write 30000, or with units 1s,30s")
	}
	if decimalComma.MatchString(value) {
		return "", errors.New("a comma separates waits, not decimals; write 1.5s, or give each wait its unit")
	}
	if !strings.ContainsAny(value, "hms") {
		return value, nil
	}
	steps := make([]string, len(waits))
	for i, wait := range waits {
		steps[i] = fmt.Sprint(wait.Milliseconds())
	}
	return strings.Join(steps, ","), nil
}

// isoDuration matches the durations of ISO 8601 that Kafka accepts.
var isoDuration = regexp.MustCompile(`(?i)^by_duration:P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?)?$`)

func parseReset(s *ShareSettings, value string) error {
	s.ResetAge = 0
	if parseChoice(&s.ResetEarliest, value, "latest", "earliest") == nil {
		return nil
	}
	match := isoDuration.FindStringSubmatch(value)
	if match == nil || strings.Join(match[1:], "") == "" {
		return fmt.Errorf("want latest, earliest, or by_duration: and a duration such as PT1H or P2D")
	}
	var seconds float64
	for i, unit := range []float64{24 * 3600, 3600, 60, 1} {
		n, _ := strconv.ParseFloat(match[i+1], 64) // 0 if it is absent
		seconds += n * unit
	}
	const century = 100 * 365 * 24 * 3600
	s.ResetAge = time.Duration(min(seconds, century) * float64(time.Second))
	return nil
}
