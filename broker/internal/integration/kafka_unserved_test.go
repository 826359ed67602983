package integration

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
)

func TestUnservedRequestsAreLoggedOnce(t *testing.T) {
	var log strings.Builder
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		for _, name := range []string{"a", "b", "a"} {
			c := dialKafka(c.T, cluster, 1)
			call[protocol.APIVersionsResponse](c, protocol.APIVersions, &protocol.APIVersionsRequest{Software: "lib", SoftwareVersion: "1"})
			c.configured(8, "1", 0)
			c.send(protocol.Header{Key: 88, Version: 1, ClientID: name}, &struct{}{})
			c.expectClosed()
			time.Sleep(2 * time.Second)
		}
		for n := range 1100 {
			c.setQuota(protocol.QuotaOp{}, protocol.EntityPart{Type: fmt.Sprint(n)})
		}
	}, func(_ *broker.Config, env *broker.Env) { env.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	for text, want := range map[string]int{`"StreamsGroupHeartbeat version 1" client=a software="lib 1"`: 1, "StreamsGroupHeartbeat": 2, "broker loggers": 1, "not served": 1024} {
		if got := strings.Count(log.String(), text); got != want {
			t.Errorf("%s is logged %d times, want %d", text, got, want)
		}
	}
}

// The responses to these requests have no room for a reason.
func TestSilentRefusalsAreLogged(t *testing.T) {
	internal := []string{"__consumer_offsets", "__transaction_state", "__share_group_state", "__remote_log_metadata", "__cluster_metadata", "@groups"}
	var log strings.Builder
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		lookUp := func(topic string, create int8) {
			call[protocol.MetadataResponse](c, protocol.Metadata, &protocol.MetadataRequest{Topics: []protocol.MetadataQuery{{Name: topic}}, AutoCreate: create})
		}
		id := c.create().ID
		call[protocol.FindCoordinatorResponse](c, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "g"})
		for range 2 {
			for _, name := range internal {
				lookUp(name, 1)
			}
			lookUp("only-looked-for", 0)
			lookUp("wanted", 1)
			call[protocol.OffsetCommitResponse](c, protocol.OffsetCommit, &protocol.OffsetCommitRequest{Generation: -1, Topics: byID(id, protocol.Commit{})})
		}
	}, func(_ *broker.Config, env *broker.Env) { env.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	want := map[string]int{"kafka-auto-create": 1, "wanted": 1, "only-looked-for": 0, "group.id": 1}
	for _, name := range internal {
		want["the internal topic "+name] = 1
	}
	for text, n := range want {
		if got := strings.Count(log.String(), text); got != n {
			t.Errorf("%s is logged %d times, want %d", text, got, n)
		}
	}
}
