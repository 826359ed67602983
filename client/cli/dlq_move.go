package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const dlqRedriveHelp = `Usage: teralog dlq redrive GROUP [flags]

Hands dead letters back to the group's handlers (consume --exec or Client.Handle).
No other group sees them. After an interrupt, run it again to continue. A letter
that fails again becomes a dead letter again, and is not redriven twice in one run.

--exec corrects each value first. The command gets what that of consume --exec
gets, and prints the new value. If it fails or prints nothing, the letter stays.
With --dry-run it runs too, and the changes are shown.
` + filterHelp + `
  teralog dlq redrive billing --filter reason~timeout --rate 100/s --yes
  teralog dlq redrive shipping --filter 'value~EURO' --exec 'sed s/EURO/EUR/' --dry-run
`

func dlqRedrive(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	m := newLetterMove(newFlags(dlqRedriveHelp, out), notes, "redrive", "redriven")
	m.f.Func("rate", "the most letters per time, such as 100, 100/s or 30/m", func(s string) (err error) {
		m.options.Rate, err = parseLetterRate(s)
		return err
	})
	m.f.IntVar(&m.options.MaxRedrives, "max-redrives", 3, "skip letters that were already redriven this often")
	m.editor = newLetterEditor(m.f)
	return m.f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		if m.options.MaxRedrives < 1 {
			return usageError("--max-redrives must be at least 1")
		}
		if err := m.editor.check(ctx); err != nil {
			return err
		}
		if m.f.IsSet("exec") {
			m.options.Edit = func(ctx context.Context, l *client.DeadLetter) ([]byte, error) {
				return m.editor.edit(ctx, l, m.options.DryRun)
			}
		}
		return m.run(ctx, c, args[0], in)
	})
}

func dlqDiscard(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	m := newLetterMove(newFlags("Usage: teralog dlq discard GROUP [flags]\n\nDeletes dead letters for good.\n"+filterHelp, out), notes, "discard", "discarded")
	m.options.Discard = true
	m.purge.register(m.f)
	return m.f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error { return m.run(ctx, c, args[0], in) })
}

// A letterMove is a run of `dlq redrive` or `dlq discard`.
type letterMove struct {
	f          *flags
	verb, done string
	options    client.RedriveOptions
	selector   *recordSelector
	editor     *letterEditor // nil for a discard
	purge      purgeFlags
	yes        bool

	before wire.Offset // only letters below this position are selected
	end    wire.Offset // follows the positions that the filter has seen
}

func newLetterMove(f *flags, notes io.Writer, verb, done string) *letterMove {
	m := &letterMove{f: f, verb: verb, done: done, selector: newRecordSelector(f, recordfilter.Letter), before: math.MaxInt64}
	f.notes.w = notes
	f.BoolVar(&m.options.DryRun, "dry-run", false, "count the letters and change nothing")
	f.BoolVar(&m.yes, "yes", false, "do not ask for confirmation")
	f.Alias("yes", "y")
	return m
}

func (m *letterMove) run(ctx context.Context, c *client.Client, group string, in io.Reader) error {
	defer m.selector.close()
	if err := cmp.Or(m.purge.check(), m.selector.open(ctx, m.f)); err != nil {
		return err
	}
	var confirmed client.RedriveResult
	if !m.yes && !m.options.DryRun {
		preview := m.options
		preview.DryRun, preview.Edit = true, nil
		var err error
		if confirmed, err = m.pass(ctx, c, group, preview); err != nil {
			return err
		}
		action := fmt.Sprintf("%s %d dead letters of group %s, and leave %d", m.verb, confirmed.Moved, printable(group), confirmed.Held+confirmed.Unmatched)
		if err := confirm(ctx, in, m.f.notes, false, action, group); err != nil {
			return err
		}
		m.before = m.end // letters that arrive meanwhile were not confirmed
	}
	r, err := m.pass(ctx, c, group, m.options)
	if err != nil {
		if r.Moved > 0 {
			fmt.Fprintf(m.f.notes, "%d %s so far; run the command again to continue\n", r.Moved, m.done)
		}
		return err
	}
	if !m.options.DryRun {
		// A group that never ran a handler has no such topic.
		if err := m.purge.run(ctx, c, m.f.notes, wire.DeadLetterTopic(group), 0); err != nil && wire.CodeOf(err) != wire.CodeUnknownTopic {
			return err
		}
	}
	return m.selector.result(cmp.Or(m.report(group, r), shortfall(confirmed, r)))
}

// pass goes through the letters once.
func (m *letterMove) pass(ctx context.Context, c *client.Client, group string, o client.RedriveOptions) (r client.RedriveResult, _ error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var unavailable error
	o.Filter = func(l *client.DeadLetter) bool {
		if l.Position >= m.before || unavailable != nil {
			return false
		}
		m.end = max(m.end, l.Position+1)
		selected, err := m.selector.SelectsAt(l.Position, recordOfLetter(l))
		if unavailable = registryError(err); unavailable != nil {
			stop()
		}
		return selected
	}
	err := giveUpAfter(ctx, m.f.requestTimeout, c.LastError, func(ctx context.Context) (err error) {
		r, err = c.Redrive(ctx, group, o)
		return err
	})
	return r, cmp.Or(unavailable, err)
}

func (m *letterMove) report(group string, r client.RedriveResult) error {
	result := map[string]any{"group": group, "dry_run": m.options.DryRun, m.done: r.Moved, "held": r.Held, "unmatched": r.Unmatched}
	text := fmt.Sprintf("%d %s, %d left", r.Moved, m.done, r.Held+r.Unmatched)
	if m.options.DryRun {
		text = fmt.Sprintf("dry run: %d would be %s, %d left", r.Moved, m.done, r.Held+r.Unmatched)
	}
	if m.options.Edit != nil {
		text += fmt.Sprintf("; %d edited", r.Edited)
		if result["edited"] = r.Edited; m.options.DryRun {
			result["changes"] = append([]letterChange{}, m.editor.changes...)
		}
	}
	if r.Held > 0 {
		text += "; held back: " + r.Causes()
		result["causes"] = r.Causes()
	}
	if r.AtLimit > 0 {
		text += fmt.Sprintf("; raise --max-redrives above %d to redrive those at the limit", m.options.MaxRedrives)
	}
	return m.f.report(result, "%s", text)
}

// shortfall returns an error if a run has done less than it was asked to. confirmed is zero without a question.
func shortfall(confirmed, r client.RedriveResult) error {
	switch gone := confirmed.Moved + confirmed.Held - r.Moved - r.Held; {
	case r.EditFailed > 0:
		return &exitError{Code: exitPartly, Err: fmt.Errorf("--exec has failed for %d letters, which stay", r.EditFailed)}
	case r.Moved < confirmed.Moved && gone > 0:
		return &exitError{Code: exitPartly, Err: fmt.Errorf("%d of the confirmed letters were redriven or discarded by someone else meanwhile", gone)}
	case r.Moved < confirmed.Moved:
		return &exitError{Code: exitPartly, Err: fmt.Errorf("%d of the confirmed letters stay: %s", confirmed.Moved-r.Moved, r.Causes())}
	}
	return nil
}

func parseLetterRate(s string) (perSecond float64, err error) {
	count, unit, _ := strings.Cut(s, "/")
	n, err := strconv.ParseFloat(strings.TrimSpace(count), 64)
	per := time.Second
	if err == nil && unit != "" {
		per, err = units.ParseDuration("1 " + strings.TrimSpace(unit))
	}
	if err != nil || !(n > 0) {
		return 0, fmt.Errorf("%q is not a positive rate; write it like 100, 100/s or 30/m", s)
	}
	return n / per.Seconds(), nil
}
