package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/topicchange"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/internal/text/wiretext"
	"github.com/teralog/teralog/wire"
)

// maxRemovalsShown bounds the topics that a command names.
const maxRemovalsShown = 10

// A settingsChange is what one command does to the topics' settings and their defaults.
type settingsChange struct {
	defaults topicchange.Change
	topics   map[string]topicchange.Change // by name; without Before
}

func changeOfTopic(name string, set []wire.Setting, unset []string) settingsChange {
	return settingsChange{topics: map[string]topicchange.Change{name: {Set: set, Unset: unset}}}
}

// changeOfPlan returns the settings that a plan alters. Its deletions need --yes in any case.
func changeOfPlan(plan *client.FilePlan) settingsChange {
	s := settingsChange{topics: map[string]topicchange.Change{}}
	for _, c := range plan.Changes {
		key, value, found := wiretext.ParseSettingChange(c.Detail)
		setting := wire.Setting{Key: key, Value: textfile.Unquote(value)}
		switch {
		case c.Action != "alter" || !found:
		case c.Kind == "defaults":
			s.defaults.Set = append(s.defaults.Set, setting)
		case c.Kind == "topic":
			s.topics[c.Name] = topicchange.Change{Set: append(s.topics[c.Name].Set, setting)}
		}
	}
	return s
}

// removals returns a consequence for each topic from which s removes records at once.
// It assumes the worst of whatever it cannot look up.
func (s settingsChange) removals(ctx context.Context, c *client.Client) (all []topicchange.Consequence) {
	add := func(text string) { all = append(all, topicchange.Consequence{Text: text, Grave: true, Removes: true}) }
	changes, err := s.byTopic(ctx, c)
	if err != nil {
		add(fmt.Sprintf("Cannot tell which records the change removes: %v.", err))
	}
	texts, now := make([]string, len(changes)), time.Now()
	task.Limited(len(changes), maxChanges, func(i int) error {
		texts[i] = changes[i].Removal(now, sync.OnceValue(func() time.Time { return oldestAppend(ctx, c, changes[i].Before) }))
		return nil
	})
	texts = slices.DeleteFunc(texts, func(text string) bool { return text == "" })
	for _, text := range texts[:min(len(texts), maxRemovalsShown)] {
		add(text)
	}
	if more := len(texts) - maxRemovalsShown; more > 0 {
		add(fmt.Sprintf("%d more topics lose records.", more))
	}
	return all
}

// byTopic returns the change that each topic sees, in order of name.
func (s settingsChange) byTopic(ctx context.Context, c *client.Client) (changes []topicchange.Change, err error) {
	described := map[string]wire.TopicDescription{}
	var own map[string][]string
	needsDefaults := s.defaults.AffectsRecords()
	if needsDefaults {
		topics, err := c.DescribeTopics(ctx)
		if err != nil {
			return nil, err
		}
		for _, t := range topics {
			described[t.Name] = t
		}
		own = ownSettings(ctx, c)
	}
	for name, change := range s.topics {
		if _, known := described[name]; !known && change.AffectsRecords() {
			described[name] = describeBeforeChange(ctx, c, name)
		}
		needsDefaults = needsDefaults || topicchange.Change{Unset: change.Unset}.AffectsRecords()
	}
	var defaults []wire.Setting
	changed := slices.Clone(s.defaults.Unset)
	for _, setting := range s.defaults.Set {
		changed = append(changed, setting.Key)
	}
	if needsDefaults {
		d, err := c.DescribeCluster(ctx)
		if err != nil && slices.ContainsFunc(slices.Collect(maps.Values(described)), mayHaveRecords) {
			return nil, fmt.Errorf("the cluster's defaults are unknown: %w", err)
		} else if err == nil {
			defaults = s.defaults.Apply(d.TopicDefaults)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(described)) {
		change := s.topics[name]
		change.Before = described[name]
		changes = append(changes, change.Under(defaults, changed, own[name]))
	}
	return changes, nil
}

// ownSettings returns the keys that each topic sets itself, which only an export shows.
// After a failure, every topic counts as following the defaults.
func ownSettings(ctx context.Context, c *client.Client) map[string][]string {
	text, _ := c.Operator().Export(ctx, "topics")
	own, section := map[string][]string{}, ""
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "[") {
			section = strings.Trim(line, "[]\n")
		} else if key, _, found := strings.Cut(line, " = "); found && section != "defaults" {
			name := strings.TrimPrefix(section, "topic ")
			own[name] = append(own[name], key)
		}
	}
	return own
}

func mayHaveRecords(t wire.TopicDescription) bool { return topicchange.Change{Before: t}.HasRecords() }

// oldestAppend returns when a topic's oldest record was appended, or the zero time if that is unknown.
func oldestAppend(ctx context.Context, c *client.Client, t wire.TopicDescription) time.Time {
	if slices.ContainsFunc(t.Partitions, func(p wire.PartitionDescription) bool { return p.Committed < 0 }) {
		return time.Time{}
	}
	found, err := c.Offsets(ctx, t.Name, client.AtTime(client.AppendTime, 0))
	if err != nil {
		return time.Time{}
	}
	oldest := time.Now().UnixMilli()
	for _, f := range found {
		if f.Offset >= 0 {
			oldest = min(oldest, f.Time)
		}
	}
	return time.UnixMilli(oldest)
}
