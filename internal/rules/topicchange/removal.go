package topicchange

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const (
	// atOnce is how soon a record must expire for the change to count as its removal.
	atOnce = time.Minute

	// builtInGrace is how much longer than a built-in period the brokers keep unread records.
	builtInGrace = 7 * 24 * time.Hour
)

// builtIn holds the defaults of the settings that decide which records a topic keeps.
var builtIn = map[string]string{
	"backlog.groups":      none,
	"backlog.strict":      "keep",
	"cleanup.policy":      "delete",
	"compaction.lag":      "0s",
	"delay.target":        none,
	"hold":                "off",
	"retention.age":       "7d",
	"retention.bytes":     none,
	"tombstone.retention": "1d",
}

// BuiltIn returns the default of a setting that decides which records a topic keeps, and "" for any other.
func BuiltIn(key string) string { return builtIn[nativeKey(key)] }

// AffectsRecords reports whether the change names a setting that decides which records are kept.
func (c Change) AffectsRecords() bool {
	affects := func(key string) bool { return BuiltIn(key) != "" }
	return slices.ContainsFunc(c.Unset, affects) || slices.ContainsFunc(c.Set, func(s wire.Setting) bool { return affects(s.Key) })
}

// HasRecords reports whether the topic has records now, or a partition of which that is unknown.
func (c Change) HasRecords() bool {
	return slices.ContainsFunc(c.Before.Partitions, func(p wire.PartitionDescription) bool { return p.Committed < 0 || p.Committed > p.Start })
}

// Apply returns settings with the change made to them.
func (c Change) Apply(settings []wire.Setting) []wire.Setting {
	unset := func(s wire.Setting) bool {
		return slices.ContainsFunc(c.Unset, func(key string) bool { return nativeKey(key) == nativeKey(s.Key) })
	}
	return slices.Concat(c.Set, slices.DeleteFunc(slices.Clone(settings), unset)) // the first of a key counts
}

// Under returns the change that the topic sees if the cluster's defaults have become defaults.
// changed lists the defaults that were set or unset, and own the settings that the topic had itself.
func (c Change) Under(defaults []wire.Setting, changed, own []string) Change {
	has := func(keys []string, key string) bool {
		return slices.ContainsFunc(keys, func(k string) bool { return nativeKey(k) == key })
	}
	if name := c.Before.Name; wire.IsRetryTopic(name) || wire.IsDeadLetterTopic(name) || strings.HasPrefix(name, "@") ||
		valueOf(c.Before.Settings, "mirror.role", none) == "target" {
		defaults, changed = nil, nil // these inherit nothing
	}
	seen := Change{Before: c.Before, Set: slices.Clone(c.Set)}
	for key := range builtIn {
		inherits := has(c.Unset, key) || has(changed, key) && !has(own, key)
		switch value := valueOf(defaults, key, ""); {
		case !inherits || valueOf(c.Set, key, "") != "":
		case value == "":
			seen.Unset = append(seen.Unset, key)
		default:
			seen.Set = append(seen.Set, wire.Setting{Key: key, Value: value})
		}
	}
	return seen
}

// Removal says why the change removes records at once, or returns "" if it does not. A setting that
// it unsets takes its built-in default; see Under. oldest returns the append time of the topic's oldest
// record, or the zero time if that is unknown. Whatever is unknown about the topic counts as a removal.
func (c Change) Removal(now time.Time, oldest func() time.Time) string {
	if !c.HasRecords() || c.held(now) {
		return ""
	}
	name := c.Before.Name
	if from, to := c.resolved("delay.target"); from == none && to != none {
		return fmt.Sprintf("With delay.target=%s, the records of %s leave it.", to, name)
	}
	older := func(age time.Duration) bool { return oldest().Before(now.Add(atOnce - age)) }
	wasHeld, _ := c.resolved("hold")
	groups, kept := c.groups()
	dropsGroup := slices.ContainsFunc(groups, func(group string) bool { return !slices.Contains(kept, group) })
	oldPolicy, policy := c.resolved("cleanup.policy")
	// applies reports whether a part of the policy is in force, and whether it was not free to act before.
	applies := func(part string) (inForce, newly bool) {
		return strings.Contains(policy, part), !strings.Contains(oldPolicy, part) || isOn(wasHeld) || dropsGroup
	}

	if deletes, newly := applies("delete"); deletes {
		queues := valueOf(c.Before.Settings, "backlog.queues", none) // every limit waits for these
		newly = newly || c.stopsWaiting() && (queues != none && queues != "" || len(c.Before.Settings) == 0)
		age, limited, lower := limitOf(c, "retention.age", units.ParseDuration)
		if limited && (newly || lower || c.endsGrace("retention.age", age)) && older(age) {
			return fmt.Sprintf("%s has records that are older than retention.age=%s.", name, c.after("retention.age"))
		}
		bytes, limited, lower := limitOf(c, "retention.bytes", units.ParseSize)
		if limited && (newly || lower) && c.mayExceed(bytes) {
			return fmt.Sprintf("%s has a partition that is larger than retention.bytes=%s.", name, c.after("retention.bytes"))
		}
	}
	if compacts, newly := applies("compact"); compacts {
		lag, _, lower := limitOf(c, "compaction.lag", units.ParseDuration)
		if (newly || lower) && older(lag) {
			return fmt.Sprintf("Compaction will keep only the latest record of each key in %s.", name)
		}
		age, _, lower := limitOf(c, "tombstone.retention", units.ParseDuration)
		if (lower || c.endsGrace("tombstone.retention", age)) && older(age) {
			return fmt.Sprintf("%s may have tombstones that are older than tombstone.retention=%s.", name, c.after("tombstone.retention"))
		}
	}
	return ""
}

// resolved is like values, but with the built-in defaults and in lower case.
func (c Change) resolved(key string) (from, to string) {
	from = valueOf(c.Before.Settings, key, builtIn[key])
	to = from
	if slices.ContainsFunc(c.Unset, func(unset string) bool { return nativeKey(unset) == key }) {
		to = builtIn[key]
	}
	return strings.ToLower(from), strings.ToLower(valueOf(c.Set, key, to))
}

// after returns a setting after the change, as it was spelled.
func (c Change) after(key string) string {
	_, to := c.resolved(key)
	return valueOf(c.Set, key, to)
}

// held reports whether a hold keeps all records after the change.
func (c Change) held(now time.Time) bool {
	_, open := c.resolved("hold")
	until, _ := time.Parse(time.RFC3339, valueOf(c.Before.Settings, keyHoldUntil, none))
	return isOn(open) || until.After(now.Add(atOnce))
}

// limitOf returns a limit after the change, and whether it may be lower than before.
// What parse refuses, such as none or -1, is no limit.
func limitOf[T ~int64](c Change, key string, parse func(string) (T, error)) (limit T, limited, lower bool) {
	from, to := c.resolved(key)
	before, errBefore := parse(from)
	limit, err := parse(to)
	named := valueOf(c.Set, key, "") != "" || slices.Contains(c.Unset, key)
	unknown := named && len(c.Before.Settings) == 0 // the topic could not be described
	return limit, err == nil, err == nil && (errBefore != nil || limit < before || unknown)
}

// stopsWaiting reports whether the change turns on backlog.strict=expire.
func (c Change) stopsWaiting() bool {
	from, to := c.resolved("backlog.strict")
	return from != "expire" && to == "expire"
}

// endsGrace reports whether a built-in period, which waits for unread records, becomes one of age that does not.
func (c Change) endsGrace(key string, age time.Duration) bool {
	standard, _ := units.ParseDuration(builtIn[key])
	return slices.Contains(c.Before.Unset, key) && (valueOf(c.Set, key, "") != "" || c.stopsWaiting()) && age < standard+builtInGrace
}

// mayExceed counts a tiered topic as too large, since its description has only the local bytes.
func (c Change) mayExceed(bytes int64) bool {
	return isOn(valueOf(c.Before.Settings, "tier", "off")) ||
		slices.ContainsFunc(c.Before.Partitions, func(p wire.PartitionDescription) bool { return p.Committed < 0 || p.Bytes > bytes })
}
