package cli

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func clusterSettings(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog cluster settings [flags]

Shows or changes the brokers' log level, limits and throttles, without a restart.
A value set here overrides the brokers' own configuration until it is unset.

  teralog cluster settings
  teralog cluster settings -c log-level=debug --node 2
  teralog cluster settings -c compaction-rate=20MiB --unset catchup-rate
`, out)
	var set, unset list
	var nodes nodeList
	f.Var(&set, "c", "a setting, key=value; may be repeated")
	f.Var(&unset, "unset", "an override to remove; may be repeated")
	f.Var(&nodes, "node", "only these brokers; their overrides win over the cluster's")
	f.Alias("c", "config", "set")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		changed, err := alterBrokerSettings(ctx, c, nodes, set, unset)
		if err != nil {
			return err
		}
		all, missing, err := c.Operator().BrokerSettings(ctx)
		if err != nil {
			return err
		}
		warnMissing(notes, missing)
		all = slices.DeleteFunc(all, func(s client.BrokerSetting) bool { return excludes(changed, s.Name) || excludes(nodes, s.Node) })
		return f.print(map[string]any{"settings": jsonArray(all), "missing_nodes": missing}, settingsTable(all))
	})
}

// alterBrokerSettings returns the names of the settings that it changes.
func alterBrokerSettings(ctx context.Context, c *client.Client, nodes nodeList, set, unset list) (names []string, err error) {
	if slices.Contains(nodes, 0) {
		return nil, usageError("node numbers begin at 1")
	}
	if len(nodes) == 0 {
		nodes = nodeList{0}
	}
	settings, err := parseSettings(set)
	values := map[string]string{}
	for _, s := range settings {
		values[s.Key], names = s.Value, append(names, s.Key)
	}
	if len(values) < len(settings) {
		return nil, usageError("a setting is given twice")
	}
	names = append(names, unset...)
	for _, node := range nodes {
		if err == nil && len(names) > 0 {
			err = c.Operator().AlterBrokerSettings(ctx, node, values, unset...)
		}
	}
	return names, err
}

// settingsTable has one row for the brokers that agree on a setting.
func settingsTable(all []client.BrokerSetting) *table {
	var rows []client.BrokerSetting
	nodes := map[client.BrokerSetting][]wire.NodeID{}
	for _, s := range all {
		row := client.BrokerSetting{Name: s.Name, Value: s.Value, Source: s.Source}
		if nodes[row] = append(nodes[row], s.Node); len(nodes[row]) == 1 {
			rows = append(rows, row)
		}
	}
	slices.SortStableFunc(rows, func(a, b client.BrokerSetting) int { return strings.Compare(a.Name, b.Name) })
	t := newTable("SETTING", "VALUE", "NODES", "SOURCE")
	for _, r := range rows {
		t.row(r.Name, r.Value, formatNodes(nodes[r]...), r.Source)
	}
	return t
}
