package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/groupwhy"
	"github.com/teralog/teralog/wire"
)

const groupWhyHelp = `Usage: teralog group why GROUP [flags]

Names what blocks or delays a group: missing or silent members, a rebalance, an open
transaction, an unavailable partition, retries, or a member that does not commit.
For a queue it also names repeated deliveries, back-off, parked keys, a full window
and dead letters that wait to be written. It also says if the group blocks producers
through backlog.bytes.
`

const shownReasons = 5 // per kind, in text output

func groupWhy(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(groupWhyHelp, out)
	return runOnNamed(ctx, f, args, (*client.Client).DescribeGroup, func(c *client.Client, d *wire.GroupDescription) (err error) {
		facts := groupwhy.Facts{Group: d, Now: time.Now().UnixMilli()}
		if facts.NeedsTxns() {
			if facts.Txns, err = c.ListTxns(ctx, true); err != nil {
				fmt.Fprintf(notes, "cannot name open transactions: %v\n", err)
			}
		}
		if isShareGroup(d) {
			if err := addShareFacts(ctx, c, notes, &facts); err != nil {
				return err
			}
		}
		facts.Backlogs = backlogWarnings(ctx, c, notes, facts.Topics()...)
		lag, _ := d.Lag()
		if f.json() {
			return f.print(map[string]any{"name": d.Name, "state": d.State.String(), "lag": lag.Records, "reasons": facts.Reasons()})
		}
		return writeReasons(out, d, lag, facts.Reasons())
	})
}

func addShareFacts(ctx context.Context, c *client.Client, notes io.Writer, facts *groupwhy.Facts) error {
	details, err := c.Operator().GroupDetails(ctx, facts.Group.Name)
	if err != nil {
		return err
	}
	letters, err := findLetters(ctx, c, facts.Group.Name, details.Waiting)
	if err != nil {
		fmt.Fprintf(notes, "cannot name the waiting keys: %v\n", err)
	}
	facts.Details = shareDetails(details)
	facts.Letters = map[manageapi.WaitingKey]groupwhy.Letter{}
	for _, k := range details.Waiting {
		if l := letters[letterPlace(k.Topic, k.Partition, k.Offset)]; l != nil {
			facts.Letters[manageapi.WaitingKey(k)] = groupwhy.Letter{Key: l.Key, Reason: l.Reason}
		}
	}
	return nil
}

// shareDetails returns the state of a queue in the form that the shared rules take.
func shareDetails(details *client.GroupDetails) manageapi.Details {
	all := manageapi.Details{ReadCommitted: details.ReadCommitted}
	for _, s := range details.Settings {
		all.Settings = append(all.Settings, manageapi.GroupSetting(s))
	}
	for _, s := range details.Shares {
		all.Shares = append(all.Shares, manageapi.SharePartition(s))
	}
	for _, k := range details.Waiting {
		all.Waiting = append(all.Waiting, manageapi.WaitingKey(k))
	}
	return all
}

// backlogWarnings only notes a failure, since the command has more to show.
func backlogWarnings(ctx context.Context, c *client.Client, notes io.Writer, topics ...string) (all []wire.BacklogWarning) {
	warnings, err := c.Operator().BacklogWarnings(ctx, topics...)
	if err != nil {
		fmt.Fprintf(notes, "cannot %v\n", err)
	}
	for _, w := range warnings {
		all = append(all, wire.BacklogWarning(w))
	}
	return all
}

func writeReasons(out io.Writer, d *wire.GroupDescription, lag wire.Lag, reasons []groupwhy.Reason) error {
	text := fmt.Sprintf("group %s is %s; members: %d; lag: %d records, %s\n", printable(d.Name), d.State, d.MemberCount, lag.Records, formatMillis(lag.Millis))
	shown := map[string]int{}
	for _, r := range reasons {
		if shown[r.Kind]++; shown[r.Kind] <= shownReasons {
			text += "- " + printable(r.Message) + "\n"
		} else if shown[r.Kind] == shownReasons+1 {
			text += "- and more of this kind; -o json lists all\n"
		}
	}
	if len(reasons) == 0 {
		text += "nothing holds it up\n"
	}
	_, err := io.WriteString(out, text)
	return err
}
