package kafka

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/internal/api/fault"
)

// routeFaults replaces the routes that faults affect.
func routeFaults(routes map[protocol.Key]*route) {
	routes[protocol.OffsetCommit] = handle(toConn, func(c *conn, req *protocol.OffsetCommitRequest) *protocol.OffsetCommitResponse {
		resp := c.groups.offsetCommit(req)
		if slices.ContainsFunc(resp.Topics, anyStored) {
			c.maybeLoseResponse(fault.LoseOffsetCommit, req.Group)
		}
		return resp
	})
	routes[protocol.EndTxn] = handle(toConn, func(c *conn, req *protocol.EndTxnRequest) *protocol.TxnResponse {
		resp := c.endTxn(req)
		if req.Commit && resp.Code == 0 {
			c.maybeLoseResponse(fault.LoseTxnCommit, req.TransactionalID)
		}
		return resp
	})
}

func anyStored(t protocol.OffsetTopic[protocol.PartitionCode]) bool {
	return slices.ContainsFunc(t.Partitions, func(p protocol.PartitionCode) bool { return p.Code == 0 })
}

// maybeLoseResponse closes the connection if a successful commit meets a fault.
func (c *conn) maybeLoseResponse(kind fault.Kind, name string) {
	verdict := make(chan bool, 1)
	c.server.Faults.Committed(kind, name, func(lose bool) { verdict <- lose })
	if <-verdict {
		c.socket.Close()
	}
}
