package cli

import (
	"context"
	"io"
	"slices"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/internal/rules/topicchange"
)

func topicDefaults(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic defaults [flags]

Shows or changes the cluster's defaults for topic settings. A change applies at
once to every topic without a value of its own. In a script, one that removes
records at once needs --yes.

  teralog topic defaults -c retention=30d -c protected=true
  teralog topic defaults --unset retention
`, out)
	var set, unset list
	f.Var(&set, "c", "a default, key=value; may be repeated")
	f.Var(&unset, "unset", "a default to remove; may be repeated")
	f.Alias("c", "config", "set")
	dry := f.Bool("dry-run", false, "only check the change")
	a := f.announcer(in, notes)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		if len(set)+len(unset) == 0 {
			return showDefaults(ctx, f, c)
		}
		settings, err := parseSettings(set)
		if err != nil {
			return err
		}
		alter := func(validateOnly bool) error {
			return c.Operator().AlterTopicDefaults(ctx, client.TopicChange{Set: settings, Unset: unset, ValidateOnly: validateOnly})
		}
		change := topicchange.Change{Set: settings, Unset: unset}
		var all []topicchange.Consequence
		if change.MayDelete() {
			const text = "Every topic without a value of its own follows. If it then keeps less, its records are deleted for good."
			all = append(all, topicchange.Consequence{Text: text, Grave: true})
		}
		all = append(all, settingsChange{defaults: change}.removals(ctx, c)...)
		if err := a.announce(ctx, all, *dry, func() error { return alter(true) }); err != nil {
			return err
		}
		if err := alter(*dry); err != nil {
			return err
		}
		if !*dry {
			warnOfSoleReplicas(ctx, c, notes, "")
		}
		return f.report(map[string]any{"result": tense(*dry, "dry_run", "altered")}, "%s the topic defaults", tense(*dry, "would alter", "altered"))
	})
}

func showDefaults(ctx context.Context, f *flags, c *client.Client) error {
	d, err := c.DescribeCluster(ctx)
	if err != nil {
		return err
	}
	values, text := map[string]string{}, newTable("SETTING", "DEFAULT")
	for _, s := range d.TopicDefaults {
		values[s.Key] = s.Value
		if slices.Contains(kafkaconfig.Ineffective(d.TopicDefaults), s) {
			s.Value += " (no effect)"
		}
		text.row(s.Key, s.Value)
	}
	return f.print(values, text)
}
