package actions

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

// A redriveBody selects letters by their offsets in the dead-letter topic, and by their content.
type redriveBody struct {
	Group       string        `json:"group"`
	Offsets     []wire.Offset `json:"offsets,omitzero"` // nil: any
	Before      *wire.Offset  `json:"before"`           // exclusive; nil: any
	Filter      []string      `json:"filter,omitzero"`  // nil: any
	MaxRedrives int           `json:"max_redrives,omitempty"`
}

func (b *redriveBody) selects(l *client.DeadLetter) bool {
	_, listed := slices.BinarySearch(b.Offsets, l.Position)
	return (b.Offsets == nil || listed) && (b.Before == nil || l.Position < *b.Before)
}

func planRedrive(r *request, discard bool) (*plan, error) {
	var body redriveBody
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	slices.Sort(body.Offsets)
	selector, err := r.selector(recordfilter.Letter, body.Filter)
	if err != nil {
		return nil, err
	}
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
	counts, err := r.client.Redrive(r.ctx, body.Group, o)
	err = cmp.Or(err, console.Unavailable(unavailable), refuseUndecided(selector))
	if r.ctx.Err() != nil {
		return nil, wire.Errorf(wire.CodeTimeout, "the letters could not be read within %v; `teralog dlq` has no such limit", actionTimeout)
	}
	if err == nil && counts.Moved > 0 {
		err = authorizeRedrive(r, wire.DeadLetterTopic(body.Group))
	}
	if err != nil {
		return nil, err
	}
	body.Before = new(end) // letters that arrive from now on have not been shown
	o.DryRun = false

	verb, p := "Redrive", &plan{result: result{"group": body.Group}, confirm: body}
	if discard {
		verb, p.warnings = "Discard", []string{"Discarded letters cannot be recovered."}
	}
	if counts.Held > 0 {
		p.warnings = append(p.warnings, counted(counts.Held, "letter")+" will stay: redriven too often, not written by a handler, or of a deleted topic.")
	}
	report := func(c client.RedriveResult) {
		p.summary = fmt.Sprintf("%s %s of the group %q.", verb, counted(c.Moved, "dead letter"), body.Group)
		maps.Copy(p.result, result{"moved": c.Moved, "held": c.Held, "unmatched": c.Unmatched})
	}
	if r.dryRun {
		report(counts)
	}
	p.apply = func() error {
		done, err := r.client.Redrive(r.ctx, body.Group, o)
		report(done)
		return cmp.Or(err, console.Unavailable(unavailable))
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
