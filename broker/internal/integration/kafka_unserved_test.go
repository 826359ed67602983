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
