package integration

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestGroupDetailsObeyRights(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		s.createTopic(s.admin, "salaries")
		st := state.State{Next: 1, Runs: []state.Run{{Length: 1, Deliveries: 1, Kind: state.Locked}}}
		for _, topic := range []string{"orders", "salaries"} {
			o := client.GroupOffset{Topic: topic}
			o.Offset, o.Metadata = st.Encode()
			s.want(nil, s.admin.SetGroupOffsets(ctx, "g", o))
		}
		s.want(nil, s.admin.Operator().AlterGroup(ctx, "g", client.GroupChange{Set: []wire.Setting{{Key: "share.order", Value: "key"}}}))
		f := func(wantTopics string, wantSettings int) {
			t.Helper()
			d, err := s.alice.Operator().GroupDetails(ctx, "g")
			s.want(nil, err)
			var topics []string
			for _, p := range d.Shares {
				topics = append(topics, p.Topic)
			}
			if strings.Join(topics, " ") != wantTopics || len(d.Settings) != wantSettings {
				t.Errorf("got %+v, want the topics %q and %d settings", d, wantTopics, wantSettings)
			}
			for node := 1; node <= 3; node++ {
				page := s.web(node, "alice").send(http.MethodGet, "group?group=g", "").Body.String()
				if strings.Count(page, `"locked":1`) != len(topics) || strings.Count(page, "share.order") != wantSettings {
					t.Errorf("node %d: got %s, want the topics %q and %d settings", node, page, wantTopics, wantSettings)
				}
			}
		}
		allow := func(op wire.Op, kind wire.ResourceType, name string) {
			s.addRules(wire.ACL{Principal: "alice", Op: op, Type: kind, Name: name})
		}
		allow(wire.OpDescribe, wire.ResourceGroup, "g")
		allow(wire.OpDescribe, wire.ResourceTopic, "orders")
		f("orders", 0)
		allow(wire.OpDescribeConfigs, wire.ResourceGroup, "g")
		allow(wire.OpDescribe, wire.ResourceTopic, "salaries")
		f("orders salaries", 1)
	}, func(c *broker.Config, _ *broker.Env) { c.HTTP = "127.0.0.1:0" })
}
