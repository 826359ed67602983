package coord

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

// KeyBacklogQueues is the topic setting in which the brokers list the strict queues that read a topic.
// As a setting it reaches copies and backups along with the retention that it holds back.
const KeyBacklogQueues = "backlog.queues"

const (
	keyBacklogStrict = "backlog.strict"

	maxQueues      = 64
	maxQueuesBytes = 8 << 10
)

var queueSettings = []TopicSetting{
	{
		Key: KeyBacklogQueues, Default: none, Bounds: "GROUP,..., " + none,
		Doc:    "the strict queues that read the topic; the brokers maintain it",
		parse:  parseQueues,
		inside: func(*TopicConfig) bool { return true },
		format: func(c *TopicConfig) string { return cmp.Or(c.queues, none) },
	},
	toggle(keyBacklogStrict, "keep", "expire", func(c *TopicConfig) *bool { return &c.expiresQueues },
		"whether retention waits for strict queues while there is space, and the built-in periods for all groups and queues"),
}

func parseQueues(c *TopicConfig, s string) error {
	c.queues = ""
	if s == none {
		return nil
	}
	if len(s) > maxQueuesBytes || strings.Count(s, ",") >= maxQueues {
		return fmt.Errorf("the limit is %d queues in %d bytes", maxQueues, maxQueuesBytes)
	}
	names := splitQueues(s)
	for _, name := range names {
		if wire.CheckGroupName(name) != nil {
			return fmt.Errorf("%.40q is not a list of group names", s)
		}
	}
	c.queues = joinQueues(names)
	return nil
}

// splitQueues yields "" for a name that is badly escaped.
func splitQueues(list string) (names []string) {
	if list == "" {
		return nil
	}
	for escaped := range strings.SplitSeq(list, ",") {
		name, _ := url.PathUnescape(escaped)
		names = append(names, name)
	}
	return names
}

// joinQueues escapes as in a URL, since a group's name may have a comma, or be "none".
func joinQueues(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	for i, name := range names {
		names[i] = url.PathEscape(name)
		if name == none {
			names[i] = "%6Eone"
		}
	}
	return strings.Join(names, ",")
}

// Queues returns the names in backlog.queues.
func (t *Topic) Queues() []string { return splitQueues(t.Config.queues) }

// Expires reports whether the topic has a retention limit that deletes records.
func (c *TopicConfig) Expires() bool {
	return c.Cleanup.Deletes() && c.DelayTarget == "" && (c.RetentionAge > 0 || c.RetentionBytes > 0)
}

// AwaitedGroups returns the groups that retention waits for: BacklogGroups, and then the
// other Queues unless backlog.strict is expire.
func (t *Topic) AwaitedGroups() []string {
	groups := t.BacklogGroups()
	if t.Config.expiresQueues || !t.Config.Expires() {
		return groups
	}
	for _, name := range t.Queues() {
		if !slices.Contains(groups, name) {
			groups = append(groups, name)
		}
	}
	return groups
}

// ListQueue adds a group to a topic's backlog.queues, or removes it. Unlike
// a change of backlog.groups it starts no leader epoch: a reader must not disturb the producers.
type ListQueue struct {
	ID     wire.TopicID
	Group  string
	Remove bool
}

func (c ListQueue) decide(d *decision) error {
	t, err := d.liveTopic(c.ID)
	if err != nil {
		return err
	}
	if t.Config.Mirror >= MirrorTarget {
		return wire.Errorf(wire.CodeConflict, "%s is a copy, and has the queues of its source", t.Name)
	}
	names := append(t.Queues(), c.Group)
	if c.Remove {
		names = slices.DeleteFunc(names, func(name string) bool { return name == c.Group })
	}
	switch list := joinQueues(names); list {
	case t.Config.queues:
		return nil
	case "":
		return AlterTopic{ID: c.ID, Unset: []string{KeyBacklogQueues}}.decide(d)
	default:
		return AlterTopic{ID: c.ID, Set: []wire.Setting{{Key: KeyBacklogQueues, Value: list}}}.decide(d)
	}
}
