package client

import (
	"context"
	"fmt"

	"github.com/teralog/teralog/wire"
)

// A BacklogWarning says how one of a topic's backlog.groups holds up its producers or its retention.
type BacklogWarning struct {
	Topic   string `json:"topic"`
	Group   string `json:"group"`
	Kind    string `json:"kind"` // as in cluster health: backlog_full, backlog_high, backlog_group or backlog_unknown
	Message string `json:"message"`
}

// BacklogWarnings needs only the right to describe the topics, unlike Client.Health.
func (o Operator) BacklogWarnings(ctx context.Context, topics ...string) ([]BacklogWarning, error) {
	var resp wire.CheckBacklogsResponse
	err := o.administer(ctx, &wire.CheckBacklogsRequest{Topics: topics}, &resp)
	if err != nil {
		return nil, fmt.Errorf("check the backlogs: %w", err)
	}
	var all []BacklogWarning
	for _, w := range resp.Warnings {
		all = append(all, BacklogWarning(w))
	}
	return all, nil
}
