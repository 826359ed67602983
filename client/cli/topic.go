package cli

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

var topicCommands = []subcommand{
	{"create", "create a topic", topicCreate},
	{"ls|list", "list topics", topicList},
	{"describe|info", "show a topic's settings, partitions and records per batch", topicDescribe},
	{"alter|alter-config", "change settings or the number of replicas", topicAlter},
	{"defaults", "show or change the default settings", topicDefaults},
	{"add-partitions", "raise the number of partitions", topicAddPartitions},
	{"trim", "delete the oldest records", topicTrim},
	{"compact", "compact a topic now and wait", topicCompact},
	{"hold", "keep all of a topic's records, or list the holds", topicHold},
	{"restore", "rebuild a topic from tiered storage", topicRestore},
	{"delete|rm", "delete topics and their records", topicDelete},
	{"trash", "list deleted topics that can be brought back", topicTrash},
	{"undelete", "bring a topic back from the trash", topicUndelete},
	{"purge", "delete a topic in the trash for good", topicPurge},
}

// Topic is the command `teralog topic`.
func Topic(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "topic", topicCommands, args, in, out, notes)
}

// A topicSummary is the JSON output of topic ls, create and delete.
type topicSummary struct {
	Name       string       `json:"name"`
	ID         wire.TopicID `json:"id,omitempty"`
	IDString   wire.TopicID `json:"id_str,omitempty,string"`
	Partitions int          `json:"partitions,omitempty"`
	Result     string       `json:"result,omitempty"`
}

func topicCreate(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic create NAME [flags]

  teralog topic create orders -p 12 -c retention.age=30d
`, out)
	partitions := f.Int("p", 1, "number of partitions")
	shape := f.topicFlags("replicas of each partition (default 3, 4 on two sites, or the number of brokers if fewer)", "a setting")
	exists := f.Bool("if-not-exists", false, "succeed if the topic exists, whatever its settings")
	dry := f.Bool("dry-run", false, "validate the request without creating the topic")
	placement := f.placementFlag()
	a := f.announcer(in, notes)
	f.Alias("p", "partitions")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) (err error) {
		if !f.IsSet("p") {
			*partitions = max(len(*placement), 1)
		}
		if *partitions < 1 || *partitions > math.MaxInt32 {
			return usageError("-p %d is out of range: a topic has at least one partition", *partitions)
		}
		spec := client.TopicSpec{Name: args[0], Partitions: int32(*partitions), Placement: *placement}
		if spec.Replication, spec.Settings, err = shape.parse(); err != nil {
			return err
		}
		var id wire.TopicID
		create := func(validateOnly bool) (err error) {
			spec.ValidateOnly = validateOnly
			id, err = c.CreateTopic(ctx, spec)
			return err
		}
		err = a.announce(ctx, consequencesOfCreation(ctx, c, spec.Name, spec.Settings), *dry, func() error { return create(true) })
		if err == nil {
			err = create(*dry)
		}
		switch {
		case *exists && wire.CodeOf(err) == wire.CodeTopicExists:
			return f.report(topicSummary{Name: spec.Name, Result: "exists"}, "topic %s exists", spec.Name)
		case err != nil:
			return err
		case *dry:
			return f.report(topicSummary{spec.Name, 0, 0, *partitions, "dry_run"}, "topic %s with %d partitions could be created", spec.Name, spec.Partitions)
		}
		warnOfSoleReplicas(ctx, c, notes, spec.Name)
		return f.report(topicSummary{spec.Name, id, id, *partitions, "created"}, "created topic %s with %d partitions, id %d", spec.Name, spec.Partitions, id)
	})
}

func topicList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog topic ls [NAME|PATTERN...] [flags]

`+patternHelp+`
  teralog topic ls -o json
  teralog topic ls 'shop.*' payments
`, out)
	return f.run(ctx, args, 0, math.MaxInt, func(c *client.Client, args []string) error {
		patterns, err := parseTopicPatterns(args)
		if err != nil {
			return err
		}
		topics, err := c.ListTopics(ctx)
		if err != nil {
			return err
		}
		if wanted := patterns.regexp(); len(patterns) > 0 {
			topics = slices.DeleteFunc(topics, func(t wire.TopicMeta) bool { return !wanted.MatchString(t.Name) })
		}
		rows, text := []topicSummary{}, newTable("TOPIC", "PARTITIONS", "ID")
		for _, t := range topics {
			rows = append(rows, topicSummary{t.Name, t.ID, t.ID, len(t.Partitions), ""})
			text.row(t.Name, len(t.Partitions), t.ID)
		}
		return f.print(rows, text)
	})
}

func topicDescribe(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic describe NAME [flags]

Shows settings, partitions, and the records per batch of the newest batches.

  teralog topic describe orders -o json
`, out)
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		t, err := describe(ctx, c, args[0])
		if err != nil {
			return err
		}
		remote, err := describeTier(ctx, c, t)
		if err != nil {
			return err
		}
		var warnings []wire.BacklogWarning
		if slices.ContainsFunc(t.Settings, func(s wire.Setting) bool { return s.Key == "backlog.groups" && s.Value != "none" }) {
			warnings = backlogWarnings(ctx, c, notes, t.Name)
		}
		batches := recentBatches(ctx, c, notes, t)
		if f.json() {
			return writeJSON(out, describedTopic(t, remote, warnings, batches))
		}
		fmt.Fprintf(out, "topic %s, id %d, created %s\n\n", t.Name, t.ID, formatTime(t.Created))
		w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "SETTING\tVALUE")
		for _, s := range t.Settings {
			if strings.HasPrefix(s.Key, kafkaconfig.Prefix) {
				s.Value = printable(s.Value) + " (no effect)"
			}
			fmt.Fprintf(w, "%s\t%s\n", s.Key, s.Value)
		}
		fmt.Fprintln(w)
		w.Flush()
		if err := writePartitions(out, t); err != nil {
			return err
		}
		if err := writeTier(out, t, remote); err != nil {
			return err
		}
		if batches != nil {
			fmt.Fprintf(out, "\nrecords per batch: %.1f, over the newest %d since %s\n", batches.RecordsPerBatch, batches.Batches, formatTime(batches.Since))
		}
		if n := futureTimes(t); n > 0 {
			fmt.Fprintf(out, "\nfuture timestamps: %d of %d partitions have a record more than an hour ahead of their last append\n", n, len(t.Partitions))
		}
		for _, w := range warnings {
			fmt.Fprintf(out, "\nwarning: %s\n", printable(w.Message))
		}
		return nil
	})
}

// batchFigures are what topic describe shows of a topic's newest batches.
type batchFigures struct {
	RecordsPerBatch float64 `json:"records_per_batch"`
	Batches         int     `json:"batches"`
	Since           int64   `json:"since"` // ms since the epoch
}

// recentBatches returns nil if there are none to show. It only notes a failure, since the command has more to show.
func recentBatches(ctx context.Context, c *client.Client, notes io.Writer, t wire.TopicDescription) *batchFigures {
	hasRecords := func(p wire.PartitionDescription) bool { return p.Committed > p.Start }
	if !wire.ValidName(t.Name) || !slices.ContainsFunc(t.Partitions, hasRecords) { // an internal topic has no valid name
		return nil
	}
	recent, err := c.Operator().RecentBatches(ctx, t.Name)
	if err != nil {
		fmt.Fprintf(notes, "cannot %v\n", err)
	}
	if recent.Batches == 0 {
		return nil
	}
	return &batchFigures{float64(recent.Records) / float64(recent.Batches), recent.Batches, recent.Since.UnixMilli()}
}

// describe returns the topic's description; an error if there is none.
func describe(ctx context.Context, c *client.Client, name string) (wire.TopicDescription, error) {
	all, err := c.DescribeTopics(ctx, name)
	if err != nil {
		return wire.TopicDescription{}, err
	}
	if len(all) != 1 {
		return wire.TopicDescription{}, fmt.Errorf("%d results for one topic", len(all))
	}
	if all[0].Code != wire.CodeOK {
		return all[0], wire.Errorf(all[0].Code, "topic %q; `teralog topic ls` lists them", name)
	}
	return all[0], nil
}

func writePartitions(out io.Writer, t wire.TopicDescription) error {
	text := newTable("PARTITION", "STATE", "LEADER", "EPOCH", "START", "END", "RECORDS", "BYTES", "GREATEST TIME", "LAST APPEND", "REPLICAS", "ISR")
	for _, p := range t.Partitions {
		state, greatest, appended := "ok", formatTime(p.GreatestTime), formatTime(p.LastAppendTime)
		if p.Code != wire.CodeOK {
			state = p.Code.Error()
		}
		if p.Committed < 0 {
			greatest, appended = "unknown", "unknown"
		}
		records, bytes := partitionSize(p)
		set := replicaSet(t, p)
		text.row(p.Partition, state, formatNodes(p.Leader), p.Epoch, figure(p.Start), figure(p.Committed), figure(records), figure(bytes),
			greatest, appended, formatNodes(set.Replicas...), formatNodes(set.ISR...))
	}
	return text.write(out)
}

// partitionSize returns -1 for both figures if the leader did not supply them.
func partitionSize(p wire.PartitionDescription) (records wire.Offset, bytes int64) {
	if p.Committed < 0 {
		return -1, -1
	}
	return p.Committed - p.Start, p.Bytes
}

// replicaSet returns the replicas of p. Brokers without replication list none.
func replicaSet(t wire.TopicDescription, p wire.PartitionDescription) wire.ReplicaSet {
	if n := int(p.Partition); 0 <= n && n < len(t.Replicas) {
		return t.Replicas[n]
	}
	return wire.ReplicaSet{Replicas: []wire.NodeID{p.Leader}, ISR: []wire.NodeID{p.Leader}}
}

// futureTimes returns how many partitions hold event times that cannot be.
func futureTimes(t wire.TopicDescription) (n int) {
	for _, p := range t.Partitions {
		if wire.FutureTime(p.GreatestTime, p.LastAppendTime) {
			n++
		}
	}
	return n
}

func describedTopic(t wire.TopicDescription, remote []wire.RemoteRange, warnings []wire.BacklogWarning, batches *batchFigures) any {
	type partition struct {
		Partition      int32         `json:"partition"`
		State          string        `json:"state"`
		Leader         wire.NodeID   `json:"leader"`
		Epoch          wire.Epoch    `json:"epoch"`
		Start          wire.Offset   `json:"start"`
		Committed      wire.Offset   `json:"committed"`
		End            wire.Offset   `json:"end"`
		Bytes          int64         `json:"bytes"`
		GreatestTime   *int64        `json:"greatest_time"`
		LastAppendTime *int64        `json:"last_append_time"`
		Directory      string        `json:"directory"`
		Replicas       []wire.NodeID `json:"replicas"`
		ISR            []wire.NodeID `json:"isr"`
		*tierFigures
	}
	known := func(ms int64) *int64 {
		if ms < -1<<60 {
			return nil
		}
		return &ms
	}
	d := struct {
		Name       string            `json:"name"`
		ID         wire.TopicID      `json:"id"`
		IDString   wire.TopicID      `json:"id_str,string"`
		Created    int64             `json:"created"`
		Settings   map[string]string `json:"settings"`
		Future     int               `json:"future_timestamps"` // partitions with some
		Partitions []partition       `json:"partitions"`

		Warnings []wire.BacklogWarning `json:"warnings,omitempty"`
		Batches  *batchFigures         `json:"recent_batches,omitempty"`
	}{t.Name, t.ID, t.ID, t.Created, map[string]string{}, futureTimes(t), []partition{}, warnings, batches}
	for _, s := range t.Settings {
		d.Settings[s.Key] = s.Value
	}
	for _, p := range t.Partitions {
		if p.Committed < 0 {
			p.Bytes, p.GreatestTime, p.LastAppendTime = -1, math.MinInt64, math.MinInt64
		}
		set := replicaSet(t, p)
		d.Partitions = append(d.Partitions, partition{p.Partition, p.Code.Error(), p.Leader, p.Epoch, p.Start, p.Committed, p.End,
			p.Bytes, known(p.GreatestTime), known(p.LastAppendTime), p.Directory.String(), jsonArray(set.Replicas), jsonArray(set.ISR), tierOf(p, remote)})
	}
	return d
}
