package ops

import (
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/share"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// The data plane checks the right on each topic.
var shareFetchOp = &Operation{Name: "share.fetch", Needs: Rights{Group: read, Topic: read},
	Kafka: keys{protocol.ShareFetch, protocol.ShareAcknowledge}}

// ServeShare acknowledges and fetches records of a share group.
func (c *Call) ServeShare(req *share.Request) (*share.Response, error) {
	if err := c.permit(shareFetchOp, groupID, req.Group); err != nil {
		return nil, err
	}
	if err := wire.CheckGroupName(req.Group); err != nil {
		return nil, wire.Errorf(wire.CodeInvalidRequest, "%v", err)
	}
	req.Caller = c.who
	return await(c, with(req, c.services.Coordinators.Shares.Serve))
}

// ReturnShares takes back the records of a response that was not sent.
func (c *Call) ReturnShares(group string, resp *share.Response) {
	c.services.Coordinators.Shares.Return(group, *resp)
}

// EndShareSession returns what ends a session when its connection closes.
func (c *Call) EndShareSession(group string, session state.Holder) func() {
	shares := c.services.Coordinators.Shares
	return func() { shares.Disconnect(group, session) }
}
