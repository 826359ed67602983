package upstream

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// AskErasures sends req to any broker.
func (m *Client) AskErasures(co *task.Coro, req *wire.MirrorErasuresRequest) (resp *wire.MirrorErasuresResponse, _ error) {
	err := m.TryBrokers(func(addr string) error {
		resp = new(wire.MirrorErasuresResponse)
		buf, err := m.CallBuf(co, Route{addr, CheckRoute}, req, resp)
		if buf == nil {
			return err
		}
		defer buf.Release()
		for _, e := range resp.Erasures {
			for i, p := range e.Parts {
				e.Parts[i].Data = slices.Clone(p.Data)
			}
		}
		return err
	})
	return resp, err
}

// LacksErasures reports whether an error of AskErasures says that the source is too old to have any.
func LacksErasures(err error) bool {
	return errors.Is(err, wire.CodeUnsupported) || errors.Is(err, wire.CodeUnsupportedVersion)
}
