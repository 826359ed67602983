package client

import (
	"context"

	"github.com/teralog/teralog/wire"
)

// Logins says whether a cluster requires logins.
type Logins struct {
	// Required says that the cluster refuses a broker without the setting auth, and that its
	// backups restore only into a cluster like it. It is set once every broker requires logins.
	Required bool
	Open     []wire.NodeID // the brokers that are not known to require logins
}

// Logins returns whether the cluster requires logins. It needs feature level 7.
func (o Operator) Logins(ctx context.Context) (Logins, error) {
	var resp wire.LoginsResponse
	err := o.askAny(ctx, &wire.LoginsRequest{Action: wire.LoginsDescribe}, &resp)
	return Logins(resp), err
}

// RequireLogins sets Logins.Required, which only a superuser may do. With false, brokers may
// restart without auth, and each requires logins until then; all must be running. True undoes
// that, and fails unless every broker still requires logins.
func (o Operator) RequireLogins(ctx context.Context, required bool) (Logins, error) {
	req := &wire.LoginsRequest{Request: newRequest(), Action: wire.LoginsOff}
	if required {
		req.Action = wire.LoginsOn
	}
	var resp wire.LoginsResponse
	err := sendChange(ctx, o.askAny, req, &resp)
	return Logins(resp), err
}
