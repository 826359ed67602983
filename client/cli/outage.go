package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// maxOutageTopics bounds the topics that the table names for each effect. JSON has them all.
const maxOutageTopics = 10

var outageEffects = []struct {
	effect     client.OutageEffect
	name, text string
}{
	{client.OutageOffline, "offline", "would have no replica with all committed records"},
	{client.OutageNoFailover, "no failover", "would stop until the quorum is back"},
	{client.OutageBelowMinISR, "too few replicas", "would commit nothing until min.insync.replicas is lowered"},
	{client.OutageBelowMinRacks, "too few racks", "would commit nothing until min.insync.racks is lowered"},
}

// predictOutage is cluster health with --without-rack or --without-node.
func predictOutage(ctx context.Context, c *client.Client, f *flags, racks, nodes []string) error {
	outage := client.Outage{Racks: racks}
	for _, value := range nodes {
		for word := range strings.SplitSeq(value, ",") {
			node, err := strconv.ParseUint(word, 10, 31)
			if err != nil {
				return usageError("--without-node: %q is not a node number", word)
			}
			outage.Nodes = append(outage.Nodes, wire.NodeID(node))
		}
	}
	forecast, err := c.Operator().PredictOutage(ctx, outage)
	if err != nil {
		return err
	}
	report := struct {
		Survives bool `json:"survives"`
		*client.OutageForecast
	}{forecast.Survives(), forecast}
	err = f.print(report, outageTable(forecast))
	if !report.Survives {
		return &exitError{Code: exitUnhealthy, Err: err}
	}
	return err
}

func outageTable(f *client.OutageForecast) *table {
	t := newTable("status", tense(f.Survives(), "nothing would stop", "service would stop"))
	t.row("without nodes", formatNodes(f.Down...))
	t.row("quorum", fmt.Sprintf("%s: %d of %d voters left", tense(f.Quorum, "kept", "lost"), f.VotersLeft, f.Voters))
	t.row("partitions", fmt.Sprintf("%d of %d would stop", len(f.Stopped), f.Partitions))
	for _, e := range outageEffects {
		var topics []string
		for _, p := range f.Stopped {
			if p.Effect == e.effect {
				topics = append(topics, p.Topic)
			}
		}
		count := len(topics)
		slices.Sort(topics)
		if topics = slices.Compact(topics); len(topics) > maxOutageTopics {
			topics = append(topics[:maxOutageTopics], fmt.Sprintf("and %d more topics", len(topics)-maxOutageTopics))
		}
		if count > 0 {
			t.row(e.name, fmt.Sprintf("%d %s: %s", count, e.text, strings.Join(topics, ", ")))
		}
	}
	return t
}
