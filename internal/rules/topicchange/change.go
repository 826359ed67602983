package topicchange

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const none = "none"

// A Consequence is something that a user should know before a change.
type Consequence struct {
	Text    string // whole sentences
	Grave   bool   // it deletes records, keeps them irrevocably or stops writes, so a person should confirm it
	Removes bool   // it removes records at once, so a script must confirm it too
}

// A Change is a valid change of one topic.
type Change struct {
	Before wire.TopicDescription // of a new topic, only the name
	Set    []wire.Setting        // as the user spells them
	Unset  []string
}

// Groups is the part of a client that looks groups up.
type Groups interface {
	DescribeGroup(ctx context.Context, name string) (*wire.GroupDescription, error)
	ListGroups(ctx context.Context) ([]wire.GroupSummary, error)
}

// Matters reports whether the change can have consequences, whatever Before is.
func (c Change) Matters() bool {
	matters := func(key string) bool {
		family, _, _ := strings.Cut(nativeKey(key), ".")
		return slices.Contains([]string{"backlog", "cleanup", "delay", "hold", "retention", "tier"}, family)
	}
	return slices.ContainsFunc(c.Unset, matters) || slices.ContainsFunc(c.Set, func(s wire.Setting) bool { return matters(s.Key) })
}

// Consequences omits what depends on a group that it cannot look up.
func (c Change) Consequences(ctx context.Context, groups Groups) (all []Consequence) {
	add := func(grave bool, format string, args ...any) {
		all = append(all, Consequence{Text: fmt.Sprintf(format, args...), Grave: grave})
	}
	name := c.Before.Name
	if from, to := c.values(keyHoldUntil); to != from && to != none {
		add(true, "Nobody can delete %s or any of its records until %s. This cannot be undone or shortened.", name, to)
	}
	if from, to := c.values("hold"); isOn(to) && !isOn(from) {
		add(false, "Retention and compaction stop, so %s grows until the hold is released.", name)
	}
	if from, to := c.values("tier"); isOn(to) && from == "off" {
		add(false, "Tiering cannot be turned off again.")
	}
	if from, to := c.values("delay.target"); to != none && from == none && c.mayHaveRecords() {
		add(true, "The records in %s will leave it: for %s if they have a delay, and otherwise for %[1]s.invalid.", name, to)
	}
	if c.exists() && c.MayDelete() {
		add(c.mayHaveRecords(), "Existing records may be deleted for good.")
	}
	return append(all, c.backlogs(ctx, groups)...)
}

// Growth returns the consequences of adding partitions to the topic as the change leaves it.
func (c Change) Growth() []Consequence {
	all := []Consequence{{Text: "Keys will map to other partitions, and partitions cannot be removed again."}}
	if queues := valueOf(c.Before.Settings, "backlog.queues", none); queues != none && queues != "" {
		const format = "The strict queues of %s (%s) keep a key in order only if no Kafka producer still uses the old number of partitions. " +
			"Stop those producers first, and start them again afterwards."
		all = append(all, Consequence{Text: fmt.Sprintf(format, c.Before.Name, queues), Grave: true})
	}
	if !c.mayHaveRecords() {
		return all
	}
	const stranded = "each key that moves leaves its old value in its old partition. " +
		"A later value or tombstone cannot remove it, so readers may see outdated values and deleted keys."
	switch _, policy := c.values("cleanup.policy"); {
	case strings.Contains(policy, "compact"):
		all = append(all, Consequence{Text: fmt.Sprintf("Because %s is compacted, %s", c.Before.Name, stranded), Grave: true})
	case len(c.Before.Settings) == 0: // the topic could not be described
		all = append(all, Consequence{Text: fmt.Sprintf("If %s is compacted, %s", c.Before.Name, stranded), Grave: true})
	}
	return all
}

func (c Change) exists() bool { return len(c.Before.Partitions) > 0 }

func (c Change) mayHaveRecords() bool {
	return slices.ContainsFunc(c.Before.Partitions, func(p wire.PartitionDescription) bool { return p.Committed != 0 })
}

// MayDelete reports whether records may go sooner than before. A default is unknown, so it may be lower.
func (c Change) MayDelete() bool {
	for _, key := range []string{"retention.age", "retention.bytes", "cleanup.policy"} {
		if slices.ContainsFunc(c.Unset, func(unset string) bool { return nativeKey(unset) == key }) {
			return true
		}
	}
	from, to := c.values("cleanup.policy")
	if !strings.EqualFold(from, to) && from != "compact,delete" {
		return true
	}
	before, after := c.groups()
	dropped := slices.ContainsFunc(before, func(group string) bool { return !slices.Contains(after, group) })
	return dropped || tightens(c, "retention.age", units.ParseDuration) || tightens(c, "retention.bytes", units.ParseSize)
}

// tightens compares a limit before and after. What parse refuses, such as none or -1, is no limit.
func tightens[T ~int64](c Change, key string, parse func(string) (T, error)) bool {
	from, to := c.values(key)
	before, errBefore := parse(from)
	after, errAfter := parse(to)
	return errAfter == nil && (errBefore != nil || after < before)
}

// values returns a setting before and after. One that is absent or unset is none.
func (c Change) values(key string) (from, to string) {
	from = valueOf(c.Before.Settings, key, none)
	if slices.Contains(c.Unset, key) {
		return from, valueOf(c.Set, key, none)
	}
	return from, valueOf(c.Set, key, from)
}

func valueOf(settings []wire.Setting, key, otherwise string) string {
	for _, s := range settings {
		value := strings.TrimSpace(s.Value)
		switch {
		case nativeKey(s.Key) != key:
		case strings.EqualFold(value, none):
			return none
		case strings.HasSuffix(s.Key, ".ms") && strings.Trim(value, "0123456789") == "":
			return value + "ms"
		default:
			return value
		}
	}
	return otherwise
}

func nativeKey(key string) string {
	key = strings.TrimSpace(key)
	if s := kafkaconfig.Named(key); s != nil {
		return cmp.Or(s.Native, key)
	}
	if key == "retention" {
		return "retention.age"
	}
	return key
}

func isOn(value string) bool {
	return slices.Contains([]string{"on", "true", "yes", "enabled"}, strings.ToLower(value))
}
