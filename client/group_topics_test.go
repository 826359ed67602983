package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestGroupReportsAMissingTopic(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		o := groupOptions()
		o.Topics = []string{"t", "misspelt"}
		g := r.member(r.c, o)
		ctx, cancel := context.WithTimeout(r.ctx, 2*time.Second)
		defer cancel()
		for _, err := range []error{errorOf(g.Poll(ctx)), g.LastError(), r.c.LastError()} {
			r.fails(err, wire.CodeUnknownTopic)
		}
		r.createTopic("misspelt", 1)
		time.Sleep(5 * time.Second)
		r.ok(g.LastError())
	})
}

func TestRedriveIntoARecreatedTopic(t *testing.T) {
	withGroupRig(t, 1, 4, func(r *groupRig) {
		redrive := func(want client.RedriveResult) {
			got, err := r.c.Redrive(r.ctx, "g", client.RedriveOptions{})
			r.ok(err)
			r.equal("result", got, want)
		}
		r.produce(20, 20)
		o := client.HandlerOptions{GroupOptions: untilEnd()}
		r.ok(r.c.Handle(r.ctx, o, decline))
		topics, err := r.c.DescribeTopics(r.ctx, "t")
		r.ok(err)
		r.ok(r.c.DeleteTopic(r.ctx, topics[0].ID))
		redrive(client.RedriveResult{Held: 20, Orphaned: 20})
		r.createTopic("t", 2)
		redrive(client.RedriveResult{Moved: 20})

		o.Retry = client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{time.Millisecond}}
		r.ok(r.c.Handle(r.ctx, o, decline)) // their retries must arrive too
		redrive(client.RedriveResult{Moved: 20})
		var seen numberLog
		r.ok(r.c.Handle(r.ctx, o, seen.handle))
		r.equal("handled", len(seen.firsts()), 20)
	})
}
