package integration

import (
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// findTopics covers folded topics, holds, the growth of a compacted topic, and the menu.
func (v *tour) findTopics() {
	ctx, operator := v.t.Context(), v.admin.Operator()
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: "prices", Settings: []wire.Setting{{Key: "cleanup.policy", Value: "compact"}, {Key: "compaction.repartition", Value: "allow"}}}))
	v.visit("topics", "^(?!.*(_dlq|_retry)).*Show [0-9]+ retry or dead-letter topics.*prices")
	v.eval(`front().querySelector(".controls button").click()`, nil)
	v.sees("_dlq.*_retry.*prices")
	v.click("Hide retry and dead-letter topics")
	v.sees("^(?!.*(_dlq|_retry)).*prices")
	v.visit("topics?find=retry", "_retry")

	letters := wire.DeadLetterTopic("disputes")
	v.ok(v.admin.CreateTopic(ctx, client.TopicSpec{Name: letters}))
	v.ok(nil, operator.HoldTopic(ctx, letters, time.Time{}))
	v.ok(nil, operator.HoldTopic(ctx, "prices", time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC)))
	v.visit("topics", "until 2099-01-01")
	v.click("Hold")
	v.sees("_dlq.disputes.*until released prices.*until 2099-01-01.*orders")
	v.look("topics-held")
	v.visit("topics/"+letters, "on hold until its release")
	v.ok(nil, operator.ReleaseHold(ctx, letters))
	v.sees("^(?!.*on hold)")
	v.visit("topics/prices", "on hold until 2099-01-01 00:00:00.000 UTC")
	v.look("topic-held")

	p, err := v.admin.NewProducer(client.ProducerOptions{})
	v.ok(p, err)
	v.ok(p.Produce(ctx, client.Record{Topic: "prices", Key: []byte("tea"), Value: []byte(`{"cents":250}`)}))
	v.click("Alter")
	v.preview("partitions", "2")
	v.sees("Because prices is compacted.*Nothing has been changed yet")
	v.look("dialog-growth")

	v.visit("timeline?topic=prices&key=tea", `{"cents":250}`)
	v.eval(`document.querySelector("nav [aria-current]").click()`, nil)
	v.sees("Give a topic, and a key")
	v.await(`document.querySelector("nav").scrollWidth <= document.querySelector("nav").clientWidth`)
}
