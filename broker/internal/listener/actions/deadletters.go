package actions

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/wire"
)

// A redriveBody selects letters by their positions in the dead-letter topic, and by their content.
type redriveBody struct {
	Group       string          `json:"group"`
	Offsets     []wire.Offset   `json:"offsets,omitzero"` // nil: any
	Before      *wire.Offset    `json:"before"`           // exclusive; nil: any
	Filter      []string        `json:"filter,omitzero"`  // nil: any
	MaxRedrives int             `json:"max_redrives,omitempty"`
	Value       json.RawMessage `json:"value,omitzero"`     // the new value of the one letter; nil: unchanged
	Expected    int64           `json:"expected,omitempty"` // the letters that a dry run has counted
}

func (b *redriveBody) selects(l *client.DeadLetter) bool {
	_, listed := slices.BinarySearch(b.Offsets, l.Position)
	return (b.Offsets == nil || listed) && (b.Before == nil || l.Position < *b.Before)
}

// edit returns nil for a body without a value. In a dry run, the function puts both values into shown.
func (b *redriveBody) edit(r *request, shown result) (func(context.Context, *client.DeadLetter) ([]byte, error), error) {
	if b.Value == nil {
		return nil, nil
	}
	if len(b.Offsets) != 1 {
		return nil, invalid("value needs offsets with exactly one letter")
	}
	record, _, err := recordjson.ParseLine(fmt.Appendf(nil, `{"value":%s}`, b.Value))
	if err != nil {
		return nil, invalid("%v", err)
	}
	b.Value = recordjson.AppendBytes(nil, record.Value) // a tool that passes confirm on could round the numbers of JSON
	return func(_ context.Context, l *client.DeadLetter) ([]byte, error) {
		if r.dryRun {
			shown["new"] = json.RawMessage(b.Value)
		}
		if r.dryRun && r.ShowsRecords {
			shown["old"] = json.RawMessage(recordjson.AppendBytes(nil, l.Value))
		}
		return record.Value, nil
	}, nil
}

// shortfall says why selected letters have not moved, or returns "".
func (b *redriveBody) shortfall(c client.RedriveResult) string {
	var causes []string
	// A letter's other causes for being held are the same as in the dry run.
	if gone := max(b.listed()-c.Held, b.Expected-c.Orphaned) - c.Moved; gone > 0 {
		causes = append(causes, fmt.Sprintf("No longer waiting: %s, which another request may have redriven or discarded.", counted(gone, "letter")))
	}
	if c.Held > 0 {
		causes = append(causes, fmt.Sprintf("Left in the queue: %s.", c.Causes()))
	}
	return strings.Join(causes, " ")
}

// listed counts the letters that the body names and does not also rule out.
func (b *redriveBody) listed() int64 {
	if b.Filter != nil {
		return 0
	}
	n := len(b.Offsets)
	if b.Before != nil {
		n, _ = slices.BinarySearch(b.Offsets, *b.Before)
	}
	return int64(n)
}

func planRedrive(r *request, discard bool) (*plan, error) {
	var body redriveBody
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	slices.Sort(body.Offsets)
	body.Offsets = slices.Compact(body.Offsets)
	selector, err := r.selector(recordfilter.Letter, body.Filter)
	if err != nil {
		return nil, err
	}
	p := &plan{result: result{"group": body.Group}}
	var end wire.Offset
	var unavailable error // leaves all further letters
	o := client.RedriveOptions{Discard: discard, MaxRedrives: body.MaxRedrives, DryRun: true, Filter: func(l *client.DeadLetter) (selected bool) {
		if !body.selects(l) || unavailable != nil {
			return false
		}
		end = max(end, l.Position+1)
		selected, unavailable = selector.SelectsAt(l.Position, &recordfilter.Record{
			Topic: l.Topic, Partition: l.Partition, Offset: l.Offset, Time: l.Time, Key: l.Key, Value: l.Value, Headers: l.Headers, Reason: l.Reason,
		})
		return selected
	}}
	if o.Edit, err = body.edit(r, p.result); err != nil {
		return nil, err
	}
	counts, err := r.client.Redrive(r.ctx, body.Group, o)
	err = cmp.Or(err, console.Unavailable(unavailable), refuseUndecided(selector))
	switch {
	case r.ctx.Err() != nil:
		err = wire.Errorf(wire.CodeTimeout, "the letters could not be read within %v; `teralog dlq` has no such limit", actionTimeout)
	case err == nil && o.Edit != nil && counts.Moved > 1: // after a promotion
		err = wire.Errorf(wire.CodeConflict, "several letters have this offset; add a filter that selects one")
	case err == nil && counts.Moved > 0:
		err = authorizeRedrive(r, wire.DeadLetterTopic(body.Group))
	}
	if err != nil {
		return nil, err
	}
	asked := body
	body.Before, body.Expected = new(end), counts.Moved // letters that arrive from now on have not been shown
	p.confirm, o.DryRun = body, false

	verb := "Redrive"
	if discard {
		verb, p.warnings = "Discard", []string{"Discarded letters cannot be recovered."}
	}
	report := func(c client.RedriveResult) {
		p.summary = fmt.Sprintf("%s %s of the group %q.", verb, counted(c.Moved, "dead letter"), body.Group)
		maps.Copy(p.result, result{"moved": c.Moved, "edited": c.Edited, "held": c.Held, "at_limit": c.AtLimit, "unmatched": c.Unmatched})
		p.fallShort(asked.shortfall(c))
	}
	if r.dryRun {
		report(counts)
	}
	p.apply = func() error {
		done, err := r.client.Redrive(r.ctx, body.Group, o)
		if err = cmp.Or(err, console.Unavailable(unavailable)); err != nil {
			asked = redriveBody{} // the other letters have not been looked for
		}
		report(done)
		return cmp.Or(err, p.expect(done.Moved, asked.Expected, "letter"))
	}
	return p, nil
}

// authorizeRedrive checks the rights that counting the letters has not needed.
func authorizeRedrive(r *request, queue string) error {
	if err := r.Authorize(wire.ResourceTopic, queue); err != nil {
		return err
	}
	return r.Authorize(wire.ResourceTxnID, queue)
}
