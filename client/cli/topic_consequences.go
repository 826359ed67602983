package cli

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/topicchange"
	"github.com/teralog/teralog/wire"
)

// An announcer says the consequences of a change before it is made.
type announcer struct {
	in    io.Reader
	notes io.Writer
	yes   bool
}

func (f *flags) announcer(in io.Reader, notes io.Writer) *announcer {
	a := &announcer{in: in, notes: notes}
	f.BoolVar(&a.yes, "yes", false, "do not ask for confirmation; a script needs it for a change that removes records at once")
	return a
}

// asks reports whether to ask for a confirmation. A script that runs at a terminal and
// redirects standard error would wait at a question that nobody sees.
func (a *announcer) asks() bool {
	_, isFile := a.notes.(*os.File)
	return !a.yes && isTerminal(a.in) && (!isFile || isTerminal(a.notes))
}

// announce asks about grave consequences at a terminal. A script goes on, unless records would be
// removed at once. If there are any consequences, validate first refuses a change that cannot be made; it may be nil.
func (a *announcer) announce(ctx context.Context, all []topicchange.Consequence, dry bool, validate func() error) error {
	if len(all) > 0 && validate != nil {
		if err := validate(); err != nil {
			return err
		}
	}
	grave, removes := false, false
	for _, c := range all {
		fmt.Fprintln(a.notes, "warning:", printable(c.Text))
		grave, removes = grave || c.Grave, removes || c.Removes
	}
	if removes && !dry {
		return a.confirmRemoval(ctx, "remove records at once", "yes")
	}
	return confirm(ctx, a.in, a.notes, !grave || dry || !a.asks(), "take effect at once", "yes")
}

// confirmRemoval is confirm, except that it asks no question that nobody would see.
func (a *announcer) confirmRemoval(ctx context.Context, action, name string) error {
	if a.asks() {
		return confirm(ctx, a.in, a.notes, false, action, name)
	}
	return confirm(ctx, nil, a.notes, a.yes, action, name)
}

func consequencesOfCreation(ctx context.Context, c *client.Client, name string, set []wire.Setting) []topicchange.Consequence {
	return topicchange.Change{Before: wire.TopicDescription{Name: name}, Set: set}.Consequences(ctx, c)
}

func consequencesOfChange(ctx context.Context, c *client.Client, name string, change client.TopicChange) []topicchange.Consequence {
	planned := topicchange.Change{Set: change.Set, Unset: change.Unset}
	removals := changeOfTopic(name, change.Set, change.Unset).removals(ctx, c)
	if !planned.Matters() {
		return removals
	}
	planned.Before = describeBeforeChange(ctx, c, name)
	return append(planned.Consequences(ctx, c), removals...)
}

// describeBeforeChange assumes the worst of a topic that it cannot describe, which a change has no need for.
func describeBeforeChange(ctx context.Context, c *client.Client, name string) wire.TopicDescription {
	if t, err := describe(ctx, c, name); err == nil || wire.CodeOf(err) == wire.CodeUnknownTopic {
		t.Name = name
		return t
	}
	return wire.TopicDescription{Name: name, Partitions: []wire.PartitionDescription{{Committed: -1}}}
}
