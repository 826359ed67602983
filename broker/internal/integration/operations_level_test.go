package integration

import (
	"context"
	"regexp"
	"slices"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// The rows get a level that no cluster has, so no check in a service can stand in for the table's.
func TestEveryListenerChecksTheLevelOfARow(t *testing.T) {
	refusal := regexp.MustCompile(`feature level \d+ is required|"Code":35\b|"Code":42}`) // the last for a response without a message
	levelled := slices.DeleteFunc(slices.Clone(ops.Table), func(op *ops.Operation) bool { return op.Level == 0 })
	levelled = append(levelled, ops.Named("acl.list"), ops.Named("backup.status")) // for the Kafka and HTTP listeners
	for _, op := range levelled {
		level := op.Level
		t.Cleanup(func() { op.Level = level })
	}
	withLogins(t, 1, func(_ context.Context, s *secured) {
		m := &matrix{secured: s}
		m.root = m.connect("admin")
		cases := operationCases(m.newSubject())
		s.Stop(1) // the Kafka listener reads the rows at its start
		for _, op := range levelled {
			op.Level = coord.MaxLevel + 1
		}
		s.Restart()
		m.root = m.connect("admin")
		for _, op := range levelled {
			for _, request := range cases[op.Name].requests {
				if _, response := m.root.send(request); !refusal.MatchString(response) {
					s.t.Errorf("%s by %s: got %.300s, want a refusal for the level", op.Name, routeOf(request), response)
				}
			}
		}
	}, withKafka)
}

func TestPeerRowsHaveLevels(t *testing.T) {
	withCluster(t, 1, func(r clusterRig) {
		f := func(want wire.Code) {
			r.t.Helper()
			if err := callAsPeer(r.Broker(1), new(peer.GiveWayRequest), new(peer.GiveWayResponse)); wire.CodeOf(err) != want {
				r.t.Errorf("got %v, want %v", err, want)
			}
		}
		f(wire.CodeUnsupported)
		r.ok(r.client.UpgradeCluster(r.t.Context(), false))
		f(wire.CodeOK)
		if err := r.Call(1, new(peer.GiveWayRequest), new(peer.GiveWayResponse)); wire.CodeOf(err) != wire.CodeUnsupported {
			r.t.Errorf("a client got %v, want UNSUPPORTED", err)
		}
	}, func(_ *broker.Config, env *broker.Env) { env.Level = feature.SafeTopicDefaults - 1 })
}
