package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/groupchange"
	"github.com/teralog/teralog/internal/rules/topicchange"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/internal/text/wiretext"
	"github.com/teralog/teralog/wire"
)

const groupAlterHelp = `Usage: teralog group alter GROUP [flags]

Changes the settings of a queue, which Kafka calls a share group, or of a group with
Kafka's consumer protocol. The group need not exist yet.
` + "`teralog group settings GROUP`" + ` lists the settings. If a change of share.order releases
records that wait for their key, the command says so, and asks at a terminal.
A share.filter that can skip records of the queue's backlog needs --yes in a script.

  teralog group alter mailer -c share.filter=header.eventType=paid,refunded
  teralog group alter jobs -c share.order=key -c share.backoff.ms=1000,30000
  teralog group alter jobs --unset share.backoff.ms
`

func groupAlter(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(groupAlterHelp, out)
	var set, unset list
	f.Var(&set, "c", "a setting, key=value; may be repeated")
	f.Var(&unset, "unset", "a setting to return to its default; may be repeated")
	dry := f.Bool("dry-run", false, "only check the change")
	a := &announcer{in: in, notes: notes}
	f.BoolVar(&a.yes, "yes", false, "do not ask for confirmation")
	f.Alias("c", "config", "set")
	f.Alias("unset", "delete-config")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) (err error) {
		if len(set)+len(unset) == 0 {
			return usageError("nothing to change; give -c KEY=VALUE or --unset KEY")
		}
		name, change := args[0], client.GroupChange{Unset: unset, ValidateOnly: *dry}
		if change.Set, err = parseSettings(set); err != nil {
			return err
		}
		consequences := consequencesForGroup(ctx, c, name, change.Set, unset)
		validate := func() error {
			return c.Operator().AlterGroup(ctx, name, client.GroupChange{Set: change.Set, Unset: unset, ValidateOnly: true})
		}
		if err := a.announce(ctx, consequences, *dry, validate); err != nil {
			return err
		}
		if err := c.Operator().AlterGroup(ctx, name, change); err != nil {
			return err
		}
		result := map[string]string{"name": name, "result": tense(*dry, "dry_run", "altered")}
		return f.report(result, "%s group %s", tense(*dry, "would alter", "altered"), printable(name))
	})
}

func consequencesForGroup(ctx context.Context, c *client.Client, name string, set []wire.Setting, unset []string) []topicchange.Consequence {
	return groupchange.Change{
		Set: set, Unset: unset,
		Details: func() (manageapi.Details, error) {
			details, err := c.Operator().GroupDetails(ctx, name)
			if err != nil {
				return manageapi.Details{}, err
			}
			return shareDetails(details), nil
		},
		Describe: func() (*wire.GroupDescription, error) { return c.DescribeGroup(ctx, name) },
	}.Consequences()
}

// consequencesForGroups says which records the changes of groups' settings in a plan release or skip.
func consequencesForGroups(ctx context.Context, c *client.Client, plan *client.FilePlan) (all []topicchange.Consequence) {
	for _, change := range plan.Changes {
		key, value, found := wiretext.ParseSettingChange(change.Detail)
		if change.Kind != "group" || !found {
			continue
		}
		set, unset := []wire.Setting{{Key: key, Value: value}}, []string(nil)
		if change.Action == "delete" {
			set, unset = nil, []string{key}
		}
		for _, release := range consequencesForGroup(ctx, c, textfile.Unquote(change.Name), set, unset) {
			release.Text = fmt.Sprintf("Group %s: %s", change.Name, release.Text)
			all = append(all, release)
		}
	}
	return all
}

const groupSettingsHelp = `Usage: teralog group settings GROUP [flags]

Lists the settings in force for a group, which need not exist yet.
`

func groupSettings(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(groupSettingsHelp, out)
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		all, err := c.Operator().GroupSettings(ctx, args[0])
		if err != nil {
			return err
		}
		t := newTable("SETTING", "VALUE", "SOURCE")
		for _, s := range all {
			source := "default"
			if s.Own {
				source = "group"
			}
			t.row(s.Name, s.Value, source)
		}
		return f.print(map[string]any{"name": args[0], "settings": all}, t)
	})
}

func (g *groupJSON) addSettings(own []client.GroupSetting) *table {
	t := newTable("SETTING", "VALUE")
	g.Settings = map[string]string{}
	for _, s := range own {
		g.Settings[s.Name] = s.Value
		t.row(s.Name, s.Value)
	}
	return t
}
