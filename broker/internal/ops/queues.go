package ops

import (
	"cmp"
	"net"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/share"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// waitingInterval is the heartbeat interval of a worker whose assignment is about to change.
const waitingInterval = 250 * time.Millisecond

// queueOps offer share groups in the native protocol.
var queueOps = []*Operation{
	{Name: "queue.describe", Needs: Rights{Group: read}, native: handle(describeQueue),
		check: on(func(c *check, r *wire.DescribeQueueRequest) { c.need(groupID, r.Group) })},
	{Name: "queue.join", Needs: Rights{Group: read, Topic: read},
		native: handle(heartbeatQueue), check: on(checkQueueHeartbeat)},
	{Name: "queue.fetch", Needs: shareFetchOp.Needs, native: byListener(wire.APIQueueFetch), check: checkedLater},
	{Name: "queue.acknowledge", Needs: shareFetchOp.Needs, native: byListener(wire.APIQueueAck), check: checkedLater},
}

func checkQueueHeartbeat(c *check, req *wire.QueueHeartbeatRequest) {
	c.need(groupID, req.Group)
	for _, name := range req.Topics {
		c.need(topic, name)
	}
}

func queueRules(s group.ShareSettings) wire.QueueRules {
	rules := wire.QueueRules{ByKey: s.ByKey, Renew: s.Renew, ReadCommitted: s.ReadCommitted,
		MaxDeliveries: int32(s.MaxDeliveries)}
	for _, wait := range s.Backoff {
		rules.BackoffMillis = append(rules.BackoffMillis, int32(wait.Milliseconds()))
	}
	return rules
}

func describeQueue(s *Services, _ *admission.Caller, req *wire.DescribeQueueRequest, reply Reply) {
	s.Coordinators.Groups.IsQueue(req.Group, func(isQueue bool, err error) {
		resp := &wire.DescribeQueueResponse{IsQueue: isQueue}
		if isQueue {
			resp.Rules = queueRules(group.SettingsOf(s.Node.Image(), req.Group).Share())
		}
		reply(resp, err)
	})
}

func heartbeatQueue(s *Services, who *admission.Caller, req *wire.QueueHeartbeatRequest, reply Reply) {
	settings := group.SettingsOf(s.Node.Image(), req.Group).Share()
	beat := kafkagroup.ShareHeartbeat{Group: req.Group, Member: req.Member, Epoch: req.Epoch, Client: req.Client, SessionTimeout: settings.Session}
	beat.Native = true
	beat.Host, _, _ = net.SplitHostPort(who.Addr)
	if len(req.Topics) > 0 {
		beat.Topics = req.Topics
	}
	s.Coordinators.Groups.HeartbeatShare(beat, func(r kafkagroup.HeartbeatResult, err error) {
		resp := &wire.QueueHeartbeatResponse{Epoch: r.Epoch, Rules: queueRules(settings), HasAssignment: r.HasAssignment}
		interval := settings.Interval
		if r.Waiting {
			interval = min(interval, waitingInterval)
		}
		resp.IntervalMillis = uint32(interval.Milliseconds())
		for _, t := range r.Assignment {
			for _, n := range t.Partitions {
				resp.Assignment = append(resp.Assignment, wire.PartitionID{Topic: t.ID, Partition: n})
			}
		}
		reply(resp, err)
	})
}

// StartShare is Call.ServeShare for the native listener. Requests take effect in the order of the calls.
// After an error the request has not reached its session, and done is not called.
func (s *Services) StartShare(who *admission.Caller, req *share.Request, done func(*share.Response, error)) error {
	denial := shareFetchOp.Needs.Authorize(who, groupID, req.Group)
	if err := cmp.Or(denial, wire.CheckGroupName(req.Group)); err != nil {
		return err
	}
	req.Caller = who
	s.Coordinators.Shares.Serve(req, done)
	return nil
}
