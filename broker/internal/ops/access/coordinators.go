package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

func joinGroup(c *check, req *wire.JoinGroupRequest) {
	c.need(wire.OpRead, group, req.Group)
	for _, name := range req.Topics {
		c.need(wire.OpRead, topic, name)
	}
}

func prepareHandler(c *check, req *wire.PrepareHandlerRequest) {
	if c.need(wire.OpRead, group, req.Group); req.Topic != "" {
		c.need(wire.OpRead, topic, req.Topic)
	}
}

func (c *check) needCommit(name string, offsets []wire.GroupOffset) {
	c.need(wire.OpRead, group, name)
	for _, o := range offsets {
		c.needTopic(wire.OpRead, o.ID.Topic)
	}
}

// offsetCommit audits a commit from outside the group, which is a seek.
func offsetCommit(c *check, req *wire.OffsetCommitRequest) {
	if c.needCommit(req.Group, req.Offsets); req.Member != "" {
		return
	}
	var moves []string
	for _, o := range req.Offsets {
		moves = append(moves, fmt.Sprintf("%s/%d to %d", topicName(c.image, o.ID.Topic), o.ID.Partition, o.Offset))
	}
	c.intend("group.seek", group, req.Group, strings.Join(moves, ", "))
}

func offsetFetch(c *check, req *wire.OffsetFetchRequest) {
	c.need(wire.OpDescribe, group, req.Group)
	for _, id := range req.Partitions {
		c.needTopic(wire.OpDescribe, id.Topic)
	}
	filter(c, func(r *wire.OffsetFetchResponse) {
		r.Offsets = without(r.Offsets, func(o wire.FetchedOffset) bool {
			return len(req.Partitions) == 0 && c.hidesTopic(wire.OpDescribe, o.ID.Topic)
		})
	})
}

// without returns a filtered copy, because a response may share slices with its coordinator.
func without[T any](s []T, hidden func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(s), hidden)
}

func listGroups(c *check, _ *wire.ListGroupsRequest) {
	filter(c, func(r *wire.ListGroupsResponse) {
		r.Groups = without(r.Groups, func(g wire.GroupSummary) bool { return c.hides(group, g.Name) })
	})
}

func describeGroup(c *check, req *wire.DescribeGroupRequest) {
	c.need(wire.OpDescribe, group, req.Group)
	filter(c, func(r *wire.DescribeGroupResponse) { c.hideTopics(&r.GroupDescription) })
}

func deleteGroup(c *check, req *wire.DeleteGroupRequest) {
	c.need(wire.OpDelete, group, req.Group)
	action, partitions := "group.delete", []string(nil)
	for _, id := range req.Partitions {
		action, partitions = "group.delete-offsets", append(partitions, fmt.Sprintf("%s/%d", c.needTopic(wire.OpRead, id.Topic), id.Partition))
	}
	c.intend(action, group, req.Group, strings.Join(partitions, ", "))
}

func txnOffsetCommit(c *check, req *wire.TxnOffsetCommitRequest) {
	c.need(wire.OpWrite, txnID, req.Producer.TxnID)
	c.needCommit(req.Member.Group, req.Offsets)
}

func listTxns(c *check, req *wire.ListTxnsRequest) {
	if req.TxnID != "" {
		c.need(wire.OpDescribe, txnID, req.TxnID)
	}
	filter(c, func(r *wire.ListTxnsResponse) {
		r.Txns = without(r.Txns, func(t wire.TxnDescription) bool { return c.hides(txnID, t.Producer.TxnID) })
		for i, t := range r.Txns {
			r.Txns[i].Partitions = without(t.Partitions, func(id wire.PartitionID) bool {
				return id.Topic >= wire.FirstUserTopic && c.hidesTopic(wire.OpDescribe, id.Topic)
			})
		}
	})
}

func abortTxn(c *check, req *wire.AbortTxnRequest) {
	c.need(wire.OpWrite, txnID, req.Producer.TxnID)
	c.intend("txn.abort", txnID, req.Producer.TxnID, fmt.Sprintf("producer %d epoch %d", req.Producer.ID, req.Producer.Epoch))
}

// schedule leaves the topic to the data plane.
func schedule(c *check, req *wire.ScheduleRequest) {
	if req.Txn.TxnID != "" {
		c.need(wire.OpWrite, txnID, req.Txn.TxnID)
	}
}

// listDelays shows pending records, which include keys, only to readers.
func listDelays(c *check, req *wire.ListDelaysRequest) {
	if req.Topic != 0 {
		c.needTopic(wire.OpDescribe, req.Topic)
	}
	filter(c, func(r *wire.ListDelaysResponse) {
		r.Targets = without(r.Targets, func(t wire.DelayTarget) bool { return c.hidesTopic(wire.OpDescribe, t.ID.Topic) })
		r.Records = without(r.Records, func(p wire.PendingRecord) bool { return c.hidesTopic(wire.OpRead, p.ID.Target.Topic) })
	})
}
