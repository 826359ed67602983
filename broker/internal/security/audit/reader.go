package audit

import (
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	pageBytes    = 1 << 20
	drainTimeout = 3 * time.Second
	drainPoll    = 10 * time.Millisecond
)

var partition = wire.PartitionID{Topic: coord.AuditTopic}

// Read serves a page of the trail from whichever broker leads it. The first
// page waits until the trail holds what was recorded before the request.
func (t *Trail) Read(_ *admission.Caller, req *wire.ReadAuditRequest, reply func(wire.Message, error)) {
	if req.From >= 0 {
		t.readFrom(req.From, reply)
		return
	}
	t.Broadcast(&wire.ReadAuditRequest{}, func() {
		t.Barrier(func(err error) {
			if err != nil {
				reply(nil, err)
				return
			}
			t.readWhenDrained(t.Image().TableVersion(coord.AuditTable), t.Now().Mono+drainTimeout, req.Since, reply)
		})
	})
}

// readWhenDrained waits for the items written up to a table version.
func (t *Trail) readWhenDrained(version int64, deadline time.Duration, since int64, reply func(wire.Message, error)) {
	image, waiting := t.Image(), false
	for item := range image.Items(coord.AuditTable, "") {
		waiting = item.Version <= version
		break
	}
	switch now := t.Now().Mono; {
	case waiting && now > deadline:
		reply(nil, wire.Errorf(wire.CodeTimeout, "recent records have not reached the audit topic; see teralog cluster health"))
	case waiting:
		t.Work.Wheel().At(now+drainPoll, func() { t.readWhenDrained(version, deadline, since, reply) })
	case image.Partition(partition) == nil:
		reply(&wire.ReadAuditResponse{Enabled: t.Enabled}, nil)
	default:
		t.readSince(since, reply)
	}
}

func (t *Trail) callLeader(req, resp wire.Message, done func(error)) {
	if p := t.Image().Partition(partition); p != nil && p.Leader != wire.NoNode {
		t.Peers.Call(p.Leader, peernet.Service, req, resp, done)
	} else {
		done(wire.Errorf(wire.CodeOffline, "the audit topic has no leader"))
	}
}

func (t *Trail) readSince(since int64, reply func(wire.Message, error)) {
	q := wire.OffsetQuery{Topic: coord.AuditTopic, Epoch: wire.NoEpoch, Kind: wire.Earliest}
	if since > 0 {
		q.Kind, q.Time = wire.AtEventTime, since
	}
	resp := new(wire.ListOffsetsResponse)
	t.callLeader(&wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{q}}, resp, func(err error) {
		switch {
		case err != nil:
			reply(nil, err)
		case resp.Results[0].Code != wire.CodeOK:
			reply(nil, resp.Results[0].Code)
		case resp.Results[0].Offset < 0:
			reply(&wire.ReadAuditResponse{Enabled: t.Enabled}, nil)
		default:
			t.readFrom(resp.Results[0].Offset, reply)
		}
	})
}

func (t *Trail) readFrom(from wire.Offset, reply func(wire.Message, error)) {
	position := wire.FetchPartition{Topic: coord.AuditTopic, Offset: from, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: pageBytes}
	resp := new(wire.FetchResponse)
	t.callLeader(&wire.FetchRequest{Replica: wire.NoNode, MaxBytes: pageBytes, Partitions: []wire.FetchPartition{position}}, resp, func(err error) {
		if err == nil && resp.Partitions[0].Code != wire.CodeOK {
			err = wire.Errorf(resp.Partitions[0].Code, "cannot read audit record %d", from+1)
		}
		if err != nil {
			reply(nil, err)
			return
		}
		r := &resp.Partitions[0]
		lines, err := linesOf(r.Data, from)
		reply(&wire.ReadAuditResponse{Lines: lines, Next: r.Next, End: r.Committed, Enabled: t.Enabled}, err)
	})
}
