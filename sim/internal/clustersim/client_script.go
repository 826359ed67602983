package clustersim

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// These calls run the simulation until they have an outcome. They are for scripts and checks, not for events.

// ask repeats a request at any broker while it fails with a retriable error.
func (cl *client) ask(req, resp wire.Message) (err error) {
	cl.timeout = 15 * time.Second // a command may wait for silent brokers
	cl.c.await(fmt.Sprint(req.API(), " has no response"), func(done func()) {
		cl.insist(req, resp, func(failure error) {
			err = failure
			done()
		})
	})
	return err
}

// askLeader is ask for a request to the leader of a partition.
func (cl *client) askLeader(id wire.PartitionID, req, resp wire.Message) (err error) {
	c := cl.c
	c.await(c.name(id)+" has no leader that responds", func(done func()) {
		cl.insistAt(id, req, resp, func(failure error) {
			err = failure
			done()
		})
	})
	return err
}

// askManage is manage for scripts.
func askManage[T any](cl *client, action string, body any) (result T, err error) {
	resp := new(wire.ManageResponse)
	if err = cl.ask(manageapi.Request(action, body), resp); err == nil && cl.c.Violation == "" {
		err = manageapi.Decode(resp.Body, &result)
	}
	return result, err
}

// bounds returns the log start and the last stable offset of a partition.
func (cl *client) bounds(id wire.PartitionID) (start, stable wire.Offset) {
	c := cl.c
	c.settle(healTime, func() string {
		if leader := c.image.Partition(id).Leader; leader != wire.NoNode {
			if v := c.node(leader).view(id); v != nil && v.Committed >= v.EpochStart {
				start, stable = v.Start, v.Stable
				return ""
			}
		}
		return c.name(id) + " has no leader"
	})
	return start, stable
}

// readTopic returns the committed records of a topic, or none if it does not exist.
func (cl *client) readTopic(name string) (all []wire.Record) {
	c := cl.c
	t := c.image.Topic(name)
	for n := 0; t != nil && n < len(t.States); n++ {
		records, _ := cl.readPartition(wire.PartitionID{Topic: t.ID, Partition: int32(n)})
		all = append(all, records...)
	}
	return all
}

// readPartition fetches the committed records as a client does, and returns the offset after them.
func (cl *client) readPartition(id wire.PartitionID) (records []wire.Record, next wire.Offset) {
	next = cl.fetchStable(id, func(r *wire.FetchResult, from wire.Offset) {
		records = cl.c.logs.appendCommitted(records, r.Data, r.Aborted, from)
	})
	return records, next
}

// fetchStable passes each result up to the last stable offset to take, and returns the offset after them.
func (cl *client) fetchStable(id wire.PartitionID, take func(r *wire.FetchResult, from wire.Offset)) (next wire.Offset) {
	c := cl.c
	_, end := cl.bounds(id)
	for deadline := c.Now.Mono + healTime; next < end && c.Violation == ""; {
		at := wire.FetchPartition{Topic: id.Topic, Partition: id.Partition, Offset: next, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
		resp := new(wire.FetchResponse)
		c.expect(cl.askLeader(id, &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: at.MaxBytes, ReadCommitted: true, Partitions: []wire.FetchPartition{at}}, resp))
		switch r := resp.Partitions[0]; {
		case r.Code == wire.CodeOutOfRange && r.LogStart > next:
			next = r.LogStart
		case r.Code == wire.CodeOK && r.Next > next:
			take(&r, next)
			next = r.Next
		case r.Code != wire.CodeOK && !r.Code.Retriable() || c.Now.Mono > deadline:
			c.Violate("%s: read at offset %d: %v", c.name(id), next, r.Code)
		default:
			c.Run(c.Now.Mono + 100*time.Millisecond)
		}
	}
	return next
}
