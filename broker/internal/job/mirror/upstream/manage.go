package upstream

import (
	"errors"
	"time"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// Unsupported reports whether the source is too old for a request.
func Unsupported(err error) bool {
	return errors.Is(err, wire.CodeUnsupported) || errors.Is(err, wire.CodeUnsupportedVersion)
}

// IfSupported runs an action that needs no right, and passes over a source that is too old for it.
// Such a source may also deny it, and audits that, so it is not asked again for a while.
func (m *Client) IfSupported(ask func() error) error {
	if m.Now().Mono < m.oldUntil {
		return nil
	}
	err := ask()
	if Unsupported(err) || errors.Is(err, wire.CodeDenied) {
		m.oldUntil = m.Now().Mono + 10*time.Minute
		return nil
	}
	return err
}

// Manage sends an action of package manageapi to any broker.
func (m *Client) Manage(co *task.Coro, action string, in, out any) error {
	var resp wire.ManageResponse
	if err := m.Ask(co, manageapi.Request(action, in), &resp); err != nil {
		return err
	}
	return manageapi.Decode(resp.Body, out)
}
