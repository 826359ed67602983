package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestClientsAreListedAndLimitedAtRunTime(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, first *kafkaClient) {
		manage := func(action string, body any) string {
			resp, done := new(wire.ManageResponse), make(chan error, 1)
			rpc.CallLocal(cluster.Broker(1).ServeCall, manageapi.Request(action, body), resp, func(_ *mem.Buf, err error) { done <- err })
			first.expect(<-done, nil)
			return resp.Body
		}
		c := dialKafka(first.T, cluster, 1)
		call[protocol.APIVersionsResponse](c, protocol.APIVersions, &protocol.APIVersionsRequest{Software: "lib", SoftwareVersion: "1"})
		c.create()
		c.expect(strings.Contains(manage(manageapi.Measure, struct{}{}), `"protocol":"kafka","software":"lib 1"`), true)

		manage(manageapi.AlterSettings, manageapi.AlterSettingsRequest{Set: map[string]string{"max-connections": "2"}})
		time.Sleep(time.Second)
		began := time.Now()
		dialKafka(first.T, cluster, 1).expectClosed()
		c.expect(time.Since(began), time.Duration(0))
	})
}
