package integration

import (
	"context"
	"errors"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// warning returns the cause of a finding, or "". The cluster must be healthy.
func (r *backlogRig) warning(kind string) (cause string) {
	r.Helper()
	for _, f := range must(r.c.Health(r.ctx)).Findings {
		if f.Severity == wire.SeverityProblem {
			r.Fatalf("health has the problem %+v", f)
		}
		if f.Kind == kind {
			cause = f.Cause
		}
	}
	return cause
}

func (r *backlogRig) wantWarning(kind, pattern string) {
	r.Helper()
	if got := r.warning(kind); !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
		r.Fatalf("%s: got %q, want %q", kind, got, pattern)
	}
}

func (r *backlogRig) wantMetric(pattern string) {
	r.Helper()
	w := httptest.NewRecorder()
	r.Broker(1).HTTPHandler().ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/metrics", nil))
	if !regexp.MustCompile("(?m)^" + pattern + "$").MatchString(w.Body.String()) {
		name, _, _ := strings.Cut(pattern, "{")
		r.Fatalf("got %q, want %s", regexp.MustCompile("(?m)^"+name+".*").FindAllString(w.Body.String(), -1), pattern)
	}
}

// serve runs a handler of "payments" until stop is called.
func (r *backlogRig) serve(h client.Handler) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.c.Handle(ctx, client.HandlerOptions{Group: "payments", Topics: []string{"hot"}}, h)
	}()
	return func() {
		cancel()
		<-done
	}
}

func TestStoppedServiceIsReported(t *testing.T) {
	for _, kind := range []string{"", "share.order=strict"} {
		synctest.Test(t, func(t *testing.T) {
			r := newBacklogRig(t, 1)
			r.create(1, "")
			if kind != "" {
				r.ok(r.c.Operator().AlterGroup(r.ctx, "payments", client.GroupChange{Set: settings(kind)}))
			}
			r.write(0, 1)
			stop := r.serve(acceptJob)
			time.Sleep(10 * time.Second)
			stop()
			time.Sleep(2 * time.Minute)
			r.wantWarning("group_stopped", "") // no work waits

			r.write(0, 3)
			time.Sleep(30 * time.Second)
			r.wantWarning("group_stopped", "")
			time.Sleep(40 * time.Second)
			r.wantWarning("group_stopped", `group "payments" has no members, while 3 records wait for it, the oldest in hot for 1m1\ds`)
			r.wantMetric(`teralog_group_stopped{group="payments"} 1`)
			r.wantMetric(`teralog_group_oldest_unfinished_seconds{group="payments"} (69|70).*`)
			if kind != "" {
				r.wantMetric(`teralog_share_backlog_records{group="payments"} 3`)
			}

			defer r.serve(acceptJob)()
			time.Sleep(20 * time.Second)
			r.wantWarning("group_stopped", "")
			r.wantMetric(`teralog_group_oldest_unfinished_seconds{group="payments"} 0`)
		})
	}
}

func TestCommitsWithoutMembersAreNoStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.create(2, "")
		stop := r.serve(acceptJob) // the group's earlier user
		time.Sleep(10 * time.Second)
		stop()
		time.Sleep(time.Second)
		r.ok(r.c.AddPartitions(r.ctx, "hot", 3, false))
		r.write(0, 2)
		r.write(2, 1) // it has no offset there
		r.commit("payments", 0, 1)
		time.Sleep(10 * time.Minute)
		r.wantWarning("group_stopped", "")
		time.Sleep(6 * time.Minute)
		r.wantWarning("group_stopped", ".*2 records wait.*")
	})
}

// The steps are those of "Give up one record" in queues.md.
func TestFailingRecordIsReportedAndGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.create(1, "")
		alter := func(text string) {
			r.ok(r.c.Operator().AlterGroup(r.ctx, "payments", client.GroupChange{Set: settings(text)}))
		}
		alter("share.order=strict")
		for _, value := range []string{"bad", "next"} {
			must(r.p.Produce(r.ctx, client.Record{Topic: "hot", Key: []byte("order"), Value: []byte(value)}))
		}
		var accepted atomic.Int64
		defer r.serve(func(_ context.Context, d client.Delivery) error {
			if string(d.Value) == "bad" {
				return errors.New("unknown currency")
			}
			accepted.Add(1)
			return nil
		})()
		time.Sleep(3 * time.Minute)
		r.wantWarning("share_record_failing", `share group "payments" has delivered offset 0 of hot/0 \d+ times, and retries it without limit`)
		r.wantMetric(`teralog_group_oldest_unfinished_seconds{group="payments"} 1[78]\d.*`)

		deliveries := must(strconv.Atoi(strings.Fields(r.warning("share_record_failing"))[9]))
		alter("share.delivery.count.limit=" + strconv.Itoa(deliveries))
		time.Sleep(time.Minute)
		alter("share.delivery.count.limit=0")
		if accepted.Load() != 0 {
			t.Fatal("the key went on before its letter was discarded")
		}
		must(r.c.Redrive(r.ctx, "payments", client.RedriveOptions{Discard: true}))
		time.Sleep(20 * time.Second)
		if accepted.Load() != 1 {
			t.Fatal("the key is still blocked")
		}
		r.wantWarning("share_record_failing", "")
		r.wantMetric(`teralog_group_oldest_unfinished_seconds{group="payments"} 0`)
	})
}
