package admission

import (
	"testing"

	"github.com/teralog/teralog/coord"
)

func TestTopicQuotaFollowsSettings(t *testing.T) {
	c, who, topic := New(Config{}), new(Caller), &coord.Topic{ID: 7000, Name: "t"}
	topic.Config.QuotaBytes = 100
	q := c.TopicQuota(who, topic)
	if q == nil || c.TopicQuota(who, topic) != q || c.TopicQuota(nil, topic) != nil {
		t.Fatal("clients must share the quota, and the broker must bypass it")
	}
	if c.Forget(topic.ID); c.TopicQuota(who, topic) == q {
		t.Fatal("the quota of a deleted topic was kept")
	}
	topic.Config.QuotaBytes = 200
	if got := c.TopicQuota(who, topic).LimitResponse(1000); got != 200 {
		t.Fatalf("limit %d after the change", got)
	}
}

// Every produce and fetch looks it up. Go joins short strings on the stack, so the name is long.
func TestTopicQuotaDoesNotAllocate(t *testing.T) {
	c, who, topic := New(Config{}), new(Caller), &coord.Topic{ID: 7000, Name: "payments.europe.orders.confirmed.v2"}
	topic.Config.QuotaBytes = 100
	if n := testing.AllocsPerRun(100, func() { c.TopicQuota(who, topic) }); n != 0 {
		t.Fatalf("%v allocations, want none", n)
	}
}
