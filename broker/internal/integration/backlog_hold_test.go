package integration

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
)

func (r *backlogRig) refused(what string, err error) {
	r.Helper()
	if err == nil || !strings.Contains(err.Error(), "on hold") {
		r.Fatalf("%s: got %v, want a refusal for the hold", what, err)
	}
}

func TestHoldKeepsEveryRecord(t *testing.T) {
	testenv.Medium(t)
	for _, rule := range []string{
		"retention.age=1s backlog.groups=none",
		"retention.bytes=1KiB", // the named group has committed all
		"retention.age=1s backlog.groups=none tier=on local.retention.bytes=1",
	} {
		t.Run(rule, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newBacklogRig(t, 3, withEmptyStore())
				r.create(1, "")
				r.ok(r.c.Operator().HoldTopic(r.ctx, "hot", time.Time{}))
				r.alter(rule)
				r.writeSegments(8)
				end := r.offset(0, client.End())
				r.commit("payments", 0, end)
				r.Isolate(r.leader(0))
				r.wantStart("after a failover", 0, 0)
				_, err := r.c.Trim(r.ctx, "hot", 0, 20)
				r.refused("trim", err)
				r.refused("delete", r.c.DeleteTopic(r.ctx, must(r.c.DescribeTopics(r.ctx, "hot"))[0].ID))

				r.ok(r.c.Operator().HoldTopic(r.ctx, "hot", time.Now().Add(time.Minute)))
				r.ok(r.c.Operator().ReleaseHold(r.ctx, "hot"))
				r.wantStart("under the dated hold", 0, 0)
				time.Sleep(time.Minute)
				r.wantStart("after its end", 0, end)
			})
		})
	}
}

func TestHoldWarnsBeforeTheDiskFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.Disk(1).SetCapacity(1 << 30)
		r.create(1, "hold=on")
		r.alter("backlog.groups=none")
		warning := func() (cause string) {
			for range 30 {
				r.write(0, 20)
				time.Sleep(time.Second)
			}
			for _, f := range must(r.c.Health(r.ctx)).Findings {
				if f.Kind == "hold_disk" {
					cause = f.Cause
				}
			}
			return cause
		}
		if got := warning(); !strings.Contains(got, "hot is on hold") || !strings.Contains(got, "is full in 1") {
			t.Errorf("got the warning %q, want the topic and 10 to 20 hours", got)
		}
		r.ok(r.c.Operator().ReleaseHold(r.ctx, "hot"))
		if got := warning(); got != "" {
			t.Errorf("after the release: got the warning %q", got)
		}
	})
}
