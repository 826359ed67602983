package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	native "github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
)

func TestLagOfAQueueWithAStuckKey(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.order=key", "share.backoff.ms=600000", "share.partition.max.record.locks=100")
		q.put(append(strings.Fields(strings.Repeat("a=1 ", 150)), "b=1", "c=1")...)
		w := q.worker("one")
		w.expect(w.take(1), "0:a=1")
		w.settle(queue.Release, 0, 0)
		w.expect(w.take(9), "150:b=1 151:c=1")
		w.settle(queue.Accept, 150, 150)
		time.Sleep(11 * time.Second) // for a sample

		d, err := q.admin.DescribeGroup(q.Context(), "g")
		q.expect(err, nil)
		p := d.Partitions[0]
		q.expect(fmt.Sprintf("%d %d %q", p.Offset, p.Records, p.Member), `0 151 ""`)
		q.expect(p.Millis >= 11_000, true)
		q.expect(d.History[len(d.History)-1].Records, 151)
		details, err := q.admin.Operator().GroupDetails(q.Context(), "g")
		q.expect(err, nil)
		s := details.Shares[0]
		q.expect([]any{s.Locked, s.BackingOff, s.ParkedKeys, s.Parked, s.WindowFull}, "[1 1 1 149 false]")

		// A seek to the same offset ends the back-off, although the leader has the old state in memory.
		q.expect(q.admin.RemoveGroupMember(q.Context(), "g", "one"), nil)
		q.expect(q.admin.SetGroupOffsets(q.Context(), "g", native.GroupOffset{Topic: "t"}), nil)
		w = q.worker("two")
		got := ""
		for i := 0; i < 3 && !strings.Contains(got, ":"); i++ {
			got = w.take(1)
		}
		w.expect(got, "0:a=1")
	})
}

func TestAlterConfigsReplacesAllGroupSettings(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		const groupResource, ownSource = 32, 8
		c.expect(c.configure(groupResource, "g", "share.order=key", "consumer.session.timeout.ms=9000"), protocol.OK)
		replace := &protocol.AlterConfigsRequest[protocol.Config]{Resources: []protocol.ConfigResource[protocol.Config]{{
			Type: groupResource, Name: "g", Configs: []protocol.Config{{Name: "share.backoff.ms", Value: new("10,20")}}}}}
		c.expect(call[protocol.AlterConfigsResponse](c, protocol.AlterConfigs, replace).Results[0].Code, protocol.OK)

		describe := &protocol.DescribeConfigsRequest{Resources: []protocol.ConfigQuery{{Type: groupResource, Name: "g"}}}
		var shown []string
		for _, e := range call[protocol.DescribeConfigsResponse](c, protocol.DescribeConfigs, describe).Results[0].Configs {
			if e.Source == ownSource || e.Name == "share.order" {
				shown = append(shown, e.Name+"="+e.Value)
			}
		}
		c.expect(shown, "[share.backoff.ms=10,20 share.order=none]")
	})
}
