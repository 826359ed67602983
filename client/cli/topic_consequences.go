package cli

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/topicchange"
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
	f.BoolVar(&a.yes, "yes", false, "do not ask for confirmation of a grave change on a terminal")
	return a
}

// asks reports whether to ask for a confirmation. A script that runs at a terminal and
// redirects standard error would wait at a question that nobody sees.
func (a *announcer) asks() bool {
	_, isFile := a.notes.(*os.File)
	return !a.yes && isTerminal(a.in) && (!isFile || isTerminal(a.notes))
}

// announce asks about grave consequences only at a terminal, so that scripts go on. If there
// are any consequences, validate first refuses a change that cannot be made; it may be nil.
func (a *announcer) announce(ctx context.Context, all []topicchange.Consequence, dry bool, validate func() error) error {
	if len(all) > 0 && validate != nil {
		if err := validate(); err != nil {
			return err
		}
	}
	grave := false
	for _, c := range all {
		fmt.Fprintln(a.notes, "warning:", printable(c.Text))
		grave = grave || c.Grave
	}
	return confirm(ctx, a.in, a.notes, !grave || dry || !a.asks(), "take effect at once", "yes")
}

func consequencesOfCreation(ctx context.Context, c *client.Client, name string, set []wire.Setting) []topicchange.Consequence {
	return topicchange.Change{Before: wire.TopicDescription{Name: name}, Set: set}.Consequences(ctx, c)
}

func consequencesOfChange(ctx context.Context, c *client.Client, name string, change client.TopicChange) []topicchange.Consequence {
	planned := topicchange.Change{Set: change.Set, Unset: change.Unset}
	if !planned.Matters() {
		return nil
	}
	planned.Before = describeBeforeChange(ctx, c, name)
	return planned.Consequences(ctx, c)
}

// describeBeforeChange assumes the worst of a topic that it cannot describe, which a change has no need for.
func describeBeforeChange(ctx context.Context, c *client.Client, name string) wire.TopicDescription {
	if t, err := describe(ctx, c, name); err == nil {
		return t
	}
	return wire.TopicDescription{Name: name, Partitions: []wire.PartitionDescription{{Committed: -1}}}
}
