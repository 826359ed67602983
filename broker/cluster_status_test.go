package broker

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/coord"
)

func TestClusterStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		c.start(0, 1, 2)
		c.do(0, coord.CreateTopic{Name: "t", Partitions: 3, Replication: 3})
		c.agree("t")
		c.stop(2)
		defer c.stop(0)
		defer c.stop(1)
		time.Sleep(time.Second)
		b := c.members[0].Broker()

		page := asked[monitor.Cluster](t, b, "/api/cluster")
		if up, down := page.Brokers[0], page.Brokers[2]; up.State != "up" || up.InSync != 3 || down.State != "down" || down.InSync != 0 ||
			len(page.Degraded) != 3 || len(page.Followers) != 2*up.Leaders {
			t.Errorf("%+v, %+v, %+v", page, up, down)
		}
		if h := asked[console.Health](t, b, "/api/health"); h.Healthy || h.Findings[0].Kind != "broker_down" {
			t.Errorf("%+v", h)
		}
		controller := c.members[page.Controller-1].Broker()
		if n := valueOf(t, scraped(t, controller), "teralog_health_findings", `kind="broker_down",severity="problem"`); n != 1 {
			t.Errorf("the controller counts %v brokers as down", n)
		}
		samples := scraped(t, b)
		f := func(name, labels string, want float64) {
			t.Helper()
			if got := valueOf(t, samples, name, labels); got != want {
				t.Errorf("%s{%s} = %v, want %v", name, labels, got, want)
			}
		}
		led := fmt.Sprintf(`topic="t",partition="%d",`, page.Followers[0].Partition)

		f("teralog_broker_up", `node="3"`, 0)
		f("teralog_cluster_partitions_under_replicated", "", 3)
		f("teralog_cluster_partitions_under_min_isr", "", 0)
		f("teralog_replica_in_sync", led+`replica="2"`, 1)
		f("teralog_replica_in_sync", led+`replica="3"`, 0)
		f("teralog_events_total", `kind="leader_changed"`, 1)
		f("teralog_events_total", `kind="isr_changed"`, 3)
		f("teralog_events_total", `kind="broker_fenced"`, 1)
	})
}
