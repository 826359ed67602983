package kafkaconfig

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/units"
)

// A Type is the type of a setting, numbered as in DescribeConfigs.
type Type int8

// The types.
const (
	Boolean Type = 1
	String  Type = 2
	Int     Type = 3
	Long    Type = 5
	Double  Type = 6
	List    Type = 7
)

const none = "none"

// Values describes what a setting accepts, and how its counterpart writes that.
type Values struct {
	Type Type

	takes                string // for error messages
	valid                func(string) bool
	toNative, fromNative func(string) string // of valid values; nil: unchanged
	maxNative            int64
}

var (
	booleans       = matching(Boolean, "true or false", `(?i)true|false`)
	formatVersions = matching(String, "a version such as 3.0-IV1", `\d[\w.-]*`)
	replicaLists   = matching(List, "* or a list of PARTITION:BROKER", `\*|(\d+:\d+)?(\s*,\s*(\d+:\d+)?)*`)
	timeBounds     = longs(0).millis(1, century).orNone(maxLong)
	timeTypes      = words("CreateTime", "LogAppendTime").converted(
		strings.NewReplacer("CreateTime", "event", "LogAppendTime", "append").Replace,
		strings.NewReplacer("event", "CreateTime", "append", "LogAppendTime").Replace)
	policies = matching(List, "a list of compact and delete", `((compact|delete)(\s*,\s*(compact|delete))*)?`).converted(nativePolicy, nil)
	// Where a topic can be tiered, the native setting is stored instead.
	tiering = booleans.converted(func(string) string { return "off" }, func(v string) string { return strconv.FormatBool(v == "on") })
	ratios  = Values{Type: Double, takes: "0 to 1", valid: func(v string) bool {
		r, err := strconv.ParseFloat(v, 64)
		return err == nil && 0 <= r && r <= 1
	}}
)

func matching(t Type, takes, pattern string) Values {
	return Values{Type: t, takes: takes, valid: regexp.MustCompile(`^(?:` + pattern + `)$`).MatchString}
}

func words(all ...string) Values {
	return Values{Type: String, takes: strings.Join(all, ", "), valid: func(v string) bool { return slices.Contains(all, v) }}
}

func ints(lowest int64) Values  { return integers(lowest, math.MaxInt32) }
func longs(lowest int64) Values { return integers(lowest, math.MaxInt64) }

func integers(lowest, highest int64) Values {
	v := Values{Type: Int, takes: fmt.Sprintf("%d to %d", lowest, highest), valid: func(v string) bool {
		n, err := strconv.ParseInt(v, 10, 64)
		return err == nil && lowest <= n && n <= highest
	}}
	if highest > math.MaxInt32 {
		v.Type = Long
	}
	return v
}

func number(valid string) int64 {
	n, _ := strconv.ParseInt(valid, 10, 64)
	return n
}

func (v Values) converted(toNative, fromNative func(string) string) Values {
	v.toNative, v.fromNative = toNative, fromNative
	return v
}

// millis makes the counterpart a duration within these bounds.
func (v Values) millis(lowest, highest int64) Values {
	v.maxNative = highest
	return v.converted(func(s string) string {
		return units.FormatDuration(time.Duration(min(max(number(s), lowest), highest)) * time.Millisecond)
	}, func(s string) string {
		d, _ := units.ParseDuration(s)
		return strconv.FormatInt(d.Milliseconds(), 10)
	})
}

// bytes makes the counterpart a size within these bounds.
func (v Values) bytes(lowest, highest int64) Values {
	v.maxNative = highest
	return v.converted(func(s string) string {
		return units.FormatSize(min(max(number(s), lowest), highest))
	}, func(s string) string {
		n, _ := units.ParseSize(s)
		return strconv.FormatInt(n, 10)
	})
}

// orNone makes negative values, and those above the native bound, mean no limit, which
// Kafka writes as unlimited.
func (v Values) orNone(unlimited string) Values {
	return v.converted(func(s string) string {
		if n := number(s); n < 0 || n > v.maxNative {
			return none
		}
		return v.toNative(s)
	}, func(s string) string {
		if s == none {
			return unlimited
		}
		return v.fromNative(s)
	})
}

func nativePolicy(list string) string {
	if list == "" {
		return "delete" // Translate removes the retention
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(items(list)))), ",")
}

func items(list string) (all []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			all = append(all, item)
		}
	}
	return all
}

// EditList adds the items of edit to a list, or removes them.
func EditList(list, edit string, add bool) string {
	skip := map[string]bool{}
	for _, item := range items(edit) {
		skip[item] = !add
	}
	var kept []string
	for _, item := range items(list + "," + edit) {
		if !skip[item] {
			kept, skip[item] = append(kept, item), true
		}
	}
	return strings.Join(kept, ",")
}
