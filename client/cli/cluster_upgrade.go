package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

func clusterUpgrade(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog cluster upgrade [flags]

Raises the feature level once every broker runs the new version. This cannot be
undone: older versions refuse the data directories afterwards. The command first
lists what will change for this cluster. At a terminal, it then asks.

  teralog cluster upgrade --dry-run
`, out)
	dry := f.Bool("dry-run", false, "only check that every broker supports the new level, and list what would change")
	yes := f.Bool("yes", false, "do not ask for confirmation on a terminal")
	return runOn(ctx, f, args, (*client.Client).DescribeCluster,
		func(c *client.Client, d *wire.DescribeClusterResponse) error {
			result := map[string]any{"from": d.Level, "to": d.MaxLevel, "dry_run": *dry}
			if d.Level >= d.MaxLevel {
				return f.report(result, "the cluster is already at feature level %d", d.Level)
			}
			refusal := c.UpgradeCluster(ctx, true)
			if refusal != nil && wire.CodeOf(refusal) != wire.CodeInvalidRequest { // which the list explains
				return refusal
			}
			changes := []string{} // not null in JSON
			if d.Level < feature.SafeTopicDefaults && d.MaxLevel >= feature.SafeTopicDefaults {
				changes = append(changes, slices.Concat(level7Topics(ctx, c, d.TopicDefaults), level7Groups(ctx, c), level7Listeners(ctx, c))...)
			}
			result["changes"] = changes
			for _, text := range changes {
				fmt.Fprintln(notes, "-", printable(text))
			}
			if refusal != nil {
				return refusal
			}
			if *dry {
				return f.report(result, "would raise the feature level from %d to %d", d.Level, d.MaxLevel)
			}
			asks := (&announcer{in: in, notes: notes, yes: *yes}).asks()
			if err := confirm(ctx, in, notes, !asks, fmt.Sprintf("raise the feature level to %d for good", d.MaxLevel), "yes"); err != nil {
				return err
			}
			if err := c.UpgradeCluster(ctx, false); err != nil {
				return err
			}
			if err := awaitCluster(ctx, c, "every broker to register at the new level", func(d *wire.DescribeClusterResponse) bool {
				return !slices.ContainsFunc(d.Nodes, func(n wire.NodeDescription) bool { return !n.Up })
			}); err != nil {
				return err
			}
			return f.report(result, "raised the feature level from %d to %d", d.Level, d.MaxLevel)
		})
}

// level7Topics says what the defaults of feature level 7 change for the cluster's topics, one line for each kind.
// What it cannot look up does not prevent an upgrade, which needs other rights.
func level7Topics(ctx context.Context, c *client.Client, defaults []wire.Setting) (changes []string) {
	topics, err := c.DescribeTopics(ctx)
	if err != nil {
		changes = append(changes, "The topics cannot be listed: "+err.Error())
	}
	for _, change := range level7TopicChanges {
		var names []string
		for _, t := range topics {
			if change.applies(topicSettings{t, defaults}) {
				names = append(names, t.Name)
			}
		}
		if len(names) > 0 {
			changes = append(changes, change.text+": "+someNames(names, change.maxNames))
		}
	}
	return changes
}

// level7Groups is level7Topics for groups.
func level7Groups(ctx context.Context, c *client.Client) (changes []string) {
	groups, err := c.ListGroups(ctx)
	if err != nil {
		changes = append(changes, "The groups cannot be listed: "+err.Error())
	}
	var queues []string
	for _, g := range groups {
		if g.ProtocolType == kafkagroup.ShareType {
			queues = append(queues, g.Name)
		}
	}
	if len(queues) > 0 {
		changes = append(changes, "Unless their settings say otherwise, these queues will skip aborted records, begin a further topic at its oldest record, "+
			"and leave a notice for deleted records: "+someNames(queues, fewNames))
	}
	return changes
}

// level7Listeners is level7Topics for the brokers' ports.
func level7Listeners(ctx context.Context, c *client.Client) (changes []string) {
	if health, err := c.Health(ctx); err != nil {
		changes = append(changes, "The listeners cannot be checked: "+err.Error())
	} else {
		for _, f := range health.Findings {
			if f.Kind == "auth_unset" {
				changes = append(changes, fmt.Sprintf("Node %d would no longer start: %s", f.Node, f.Cause))
			}
		}
	}
	if users, _ := c.ListUsers(ctx); len(users) > 0 {
		changes = append(changes, "Once every broker requires logins, a broker without auth will not start, and new backups will restore only into clusters with logins")
	}
	return changes
}

// someNames joins the first names, and counts the others.
func someNames(names []string, limit int) string {
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
}

type topicSettings struct {
	wire.TopicDescription
	defaults []wire.Setting // those of the cluster's defaults that a user has set
}

func (t topicSettings) unset(key string) bool { return slices.Contains(t.Unset, key) }

func (t topicSettings) value(key string) string {
	if i := slices.IndexFunc(t.Settings, func(s wire.Setting) bool { return s.Key == key }); i >= 0 {
		return t.Settings[i].Value
	}
	return ""
}

func (t topicSettings) deletes() bool { return strings.Contains(t.value("cleanup.policy"), "delete") }
func (t topicSettings) compacts() bool {
	return strings.Contains(t.value("cleanup.policy"), "compact")
}

// rollsSooner reports whether a quarter of the retention is below the segment.age in force.
func (t topicSettings) rollsSooner() bool {
	retention, err := units.ParseDuration(t.value("retention.age"))
	age, _ := units.ParseDuration(t.value("segment.age"))
	return err == nil && t.deletes() && t.unset("segment.age") && retention/4 < age
}

const (
	fewNames  = 10   // of topics that need nothing done
	manyNames = 1000 // of topics that someone should review
)

var level7TopicChanges = []struct {
	text     string
	maxNames int
	applies  func(topicSettings) bool
}{
	{"Writes will wait for the disk (flush=sync)", fewNames,
		func(t topicSettings) bool { return t.unset("flush") && t.value("flush") != "sync" }},
	{"These topics keep flush=async, which an earlier promotion or restore may have set; unless you chose it, run `teralog topic alter TOPIC --unset flush`", manyNames,
		func(t topicSettings) bool {
			return !t.unset("flush") && t.value("flush") == "async" && !slices.Contains(t.defaults, wire.Setting{Key: "flush", Value: "async"})
		}},
	{"Records that a group or queue has not read will be kept for up to seven more days", fewNames,
		func(t topicSettings) bool { return t.deletes() && t.unset("retention.age") }},
	{"Tombstones that a group or queue has not read will be kept for up to seven more days", fewNames,
		func(t topicSettings) bool { return t.compacts() && t.unset("tombstone.retention") }},
	{"Segments will roll after a quarter of retention.age, so expired records go sooner", fewNames, topicSettings.rollsSooner},
	{"Records over an hour in the future will be refused (time.max.ahead)", fewNames, func(t topicSettings) bool {
		return t.unset("time.max.ahead") && t.value("time.type") == "event" && !wire.IsRetryTopic(t.Name) && !wire.IsDeadLetterTopic(t.Name)
	}},
	{"No partitions can be added while these compacted topics have records (compaction.repartition)", fewNames, topicSettings.compacts},
	{"These topics keep their single replica, although new ones gain replicas as brokers join; run `teralog topic alter TOPIC -r 3`", manyNames,
		func(t topicSettings) bool { return len(t.Replicas) > 0 && len(t.Replicas[0].Replicas) == 1 }},
}
