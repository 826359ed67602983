package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// Erasure is the command `teralog erasure`.
func Erasure(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "erasure", []subcommand{
		{"create", "erase the records that match, with their copies", erasureCreate},
		{"export", "print the records and copies that an erasure would remove", erasureExport},
		{"ls|list", "list erasures", erasureList},
		{"describe", "show the receipt of an erasure", erasureDescribe},
	}, args, in, out, notes)
}

type erasureJSON struct {
	ID         string          `json:"id"`
	State      string          `json:"state"`
	Created    string          `json:"created"`
	User       string          `json:"user"`
	Reference  string          `json:"reference"`
	Topics     []string        `json:"topics"`
	Records    int64           `json:"records"`
	Copies     int64           `json:"copies"`
	Statements []statementJSON `json:"statements,omitempty"`
}

type statementJSON struct {
	State   string `json:"state"`
	Subject string `json:"subject"`
	Detail  string `json:"detail"`
}

func formatErasures(erasures ...wire.Erasure) ([]erasureJSON, *table) {
	all, t := []erasureJSON{}, newTable("ID", "STATE", "CREATED", "USER", "REFERENCE", "TOPICS", "RECORDS", "COPIES")
	for _, e := range erasures {
		j := erasureJSON{e.ID, e.State.String(), formatTime(e.Created), e.User, e.Reference, e.Topics, e.Records, e.Copies, nil}
		for _, s := range e.Statements {
			j.Statements = append(j.Statements, statementJSON{s.State.String(), s.Subject, s.Detail})
		}
		all = append(all, j)
		t.row(j.ID, j.State, j.Created, j.User, cmp.Or(j.Reference, "-"), strings.Join(j.Topics, ","), j.Records, j.Copies)
	}
	return all, t
}

func erasureList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog erasure ls [flags]\n\nLists the newest 10,000 erasures, newest first.\n", out)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		erasures, err := c.Operator().ListErasures(ctx)
		if err != nil {
			return err
		}
		return f.print(formatErasures(erasures...))
	})
}

const erasureDescribeHelp = `Usage: teralog erasure describe ID [flags]

Shows the receipt of an erasure. Each place is confirmed, unconfirmed while the
work goes on, held until a hold ends, or remains: the erasure cannot clear it.
`

func erasureDescribe(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(erasureDescribeHelp, out)
	f.notes.w = notes
	wait := f.Bool("wait", false, "first wait until nothing is unconfirmed")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		return printReceipt(ctx, f, c, strings.TrimSpace(args[0]), *wait)
	})
}

func printReceipt(ctx context.Context, f *flags, c *client.Client, id string, wait bool) error {
	e, err := c.Operator().DescribeErasure(ctx, id)
	if errors.Is(err, wire.CodeOutOfRange) {
		return &exitError{Code: exitNotFound, Err: fmt.Errorf("there is no erasure %.60q; see `teralog erasure ls`", id)}
	}
	if err == nil && wait {
		e, err = c.Operator().AwaitErasure(ctx, id, func(s wire.ErasureStatement) {
			fmt.Fprintf(f.notes, "%s: %s\n", printable(s.Subject), printable(s.Detail))
		})
	}
	if e.ID == "" {
		return err
	}
	all, summary := formatErasures(e)
	places := newTable("STATE", "PLACE", "DETAIL")
	for _, s := range all[0].Statements {
		places.row(s.State, s.Subject, s.Detail)
	}
	return cmp.Or(f.print(all[0], summary, places), err)
}
