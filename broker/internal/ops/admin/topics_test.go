package admin

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func change(h *nodetest.Host, s *Topics, cmd coord.Command) error {
	return h.Wait(func(done func(error)) { s.Change(cmd, func(_ coord.Result, err error) { done(err) }) })
}

func TestTieredTopicNeedsAStore(t *testing.T) {
	h := nodetest.New(t)
	cmd := coord.As{Principal: "ann", Command: coord.CreateTopic{Name: "t", Partitions: 1, Settings: nodetest.Settings("tier=on")}}
	h.Want(wire.CodeInvalidSetting, change(h, &Topics{Node: h.Node}, cmd))
	h.Must(change(h, &Topics{Node: h.Node, HasStore: true}, cmd))
}

func TestChangesAreBounded(t *testing.T) {
	h := nodetest.New(t)
	s := &Topics{Node: h.Node}
	for range MaxChanges {
		s.Change(coord.CreateTopic{Name: "t", Partitions: 1}, func(coord.Result, error) {}) // all but the first fail
	}
	if err := change(h, s, coord.Barrier{}); err != errChanges || s.changes.Load() != 0 {
		t.Fatalf("error %v; %d changes still count", err, s.changes.Load())
	}
}

func TestDryRunIsNotChargedToTheCreationRate(t *testing.T) {
	h := nodetest.New(t)
	s := &Topics{Node: h.Node, Admission: h.NewPlane(admission.Config{Defaults: admission.Defaults{CreateRate: 1}}).Admission}
	h.Must(s.AdmitPartitions(100, true))
	h.Must(s.AdmitPartitions(100, false))
	h.Want(wire.CodeQuota, s.AdmitPartitions(1, false))
}
