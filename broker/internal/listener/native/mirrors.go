package native

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// mirrorHandlers translates the requests about mirrors.
type mirrorHandlers struct {
	mirrors *mirror.Service
	topics  *admin.Topics
}

func (h mirrorHandlers) alter(who *admission.Caller, req *wire.AlterMirrorRequest, reply func(wire.Message, error)) {
	submit := func(cmd coord.Command, done func(coord.Result, error)) { h.topics.Submit(who, cmd, done) }
	h.mirrors.Alter(req, submit, func(err error) { reply(&wire.AlterMirrorResponse{}, err) })
}

func (h mirrorHandlers) describe(_ *admission.Caller, req *wire.DescribeMirrorsRequest, reply func(wire.Message, error)) {
	h.mirrors.Describe(req.Name, func(resp *wire.DescribeMirrorsResponse, err error) { reply(resp, err) })
}

func (h mirrorHandlers) describeLocal(req *wire.DescribeMirrorsRequest, reply func(wire.Message, error)) {
	h.mirrors.DescribeLocal(req.Name, func(resp *wire.DescribeMirrorsResponse) { reply(resp, nil) })
}

func (h mirrorHandlers) hold(_ *admission.Caller, req *wire.MirrorHoldRequest, reply func(wire.Message, error)) {
	h.mirrors.ServeHold(req, func(err error) { reply(&wire.MirrorHoldResponse{}, err) })
}
