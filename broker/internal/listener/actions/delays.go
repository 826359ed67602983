package actions

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

func planCancel(r *request) (*plan, error) {
	var body struct {
		ID       *string         `json:"id"`
		Topic    *string         `json:"topic"`
		Key      json.RawMessage `json:"key"`
		Filter   []string        `json:"filter"`
		Expected *int64          `json:"expected"`
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	switch {
	case body.Filter != nil:
		if body.ID == nil && body.Topic != nil && body.Key == nil {
			return planCancelFiltered(r, *body.Topic, body.Filter, body.Expected)
		}
	case body.Expected != nil:
		return nil, invalid("expected needs a filter")
	case body.ID != nil && body.Topic == nil && body.Key == nil:
		return planCancelID(r, *body.ID)
	case body.ID == nil && body.Topic != nil && body.Key != nil:
		return planCancelKey(r, *body.Topic, body.Key)
	}
	return nil, invalid("give either id, or both topic and key, or both topic and filter")
}

func planCancelID(r *request, text string) (*plan, error) {
	id, err := wire.ParseDelayID(text)
	if err != nil {
		return nil, invalid("id: %.200v", err)
	}
	t := r.service.relay.Node.Image().TopicByID(id.Target.Topic)
	if t == nil {
		return nil, errNotPending
	}
	if err := r.Authorize(wire.ResourceTopic, t.Name); err != nil {
		return nil, err
	}
	if r.dryRun && r.Caller.May(wire.OpRead, wire.ResourceTopic, t.Name) { // others cannot list the records
		err = checkPending(r, t.Name, id)
	}
	return &plan{
		summary:  fmt.Sprintf("Cancel the record for %s/%d that is due at %s.", t.Name, id.Target.Partition, formatTime(id.Due)),
		warnings: []string{"It will never be delivered."},
		result:   result{"id": id.String()},
		apply:    func() error { return r.client.CancelDelay(r.ctx, id) },
	}, err
}

var errNotPending = wire.Errorf(wire.CodeUnknownDelay, "no such record is pending: it was delivered, cancelled or never scheduled")

// checkPending fails if a listing proves that the record is gone.
func checkPending(r *request, topic string, id wire.DelayID) error {
	const limit = 1000
	list, err := r.client.ListDelays(r.ctx, topic, limit)
	if err != nil || slices.ContainsFunc(list.Records, func(p wire.PendingRecord) bool { return p.ID == id }) {
		return err
	}
	if len(list.Records) == limit && list.Records[limit-1].ID.Due <= id.Due {
		return nil
	}
	return errNotPending
}
