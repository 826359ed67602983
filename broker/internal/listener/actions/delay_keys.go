package actions

import (
	"encoding/json"
	"fmt"

	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/wire"
)

// planCancelKey takes the key in every form that an append does.
func planCancelKey(r *request, topic string, key json.RawMessage) (*plan, error) {
	record, _, err := recordjson.ParseLine(fmt.Appendf(nil, `{"key":%s}`, key))
	if err != nil {
		return nil, invalid("%v", err)
	}
	t, err := r.topic(topic)
	if err != nil {
		return nil, err
	}
	if err := console.RefuseDelayTopic(r.Query, t); err != nil {
		return nil, err
	}
	p := &plan{
		summary:  fmt.Sprintf("Cancel the pending records of the key %.100q in %s.", record.Key, t.Name),
		warnings: []string{"They will never be delivered."},
		result:   result{"topic": t.Name},
	}
	p.apply = func() (err error) {
		p.result["cancelled"], err = r.client.CancelDelaysByKey(r.ctx, t.Name, record.Key)
		return err
	}
	if r.dryRun {
		err = previewCancelKey(r, p, t.Name, record.Key)
	}
	return p, err
}

// previewCancelKey counts the records only for a caller who could list them.
func previewCancelKey(r *request, p *plan, topic string, key []byte) error {
	if !r.ShowsRecords || !r.Caller.May(wire.OpRead, wire.ResourceTopic, topic) {
		return nil
	}
	const limit = 1000
	matches, err := r.client.ListDelaysByKey(r.ctx, topic, key, limit)
	if len(matches) == limit {
		p.warnings = append(p.warnings, fmt.Sprintf("Only the first %d were counted.", limit))
	}
	p.result["cancelled"] = len(matches)
	return err
}
