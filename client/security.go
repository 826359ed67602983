package client

import (
	"bytes"
	"context"
	"errors"
	"math"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// CreateUser creates a user. Only verifiers derived from the password are sent.
// With an empty password the user can log in by certificate or token alone.
func (c *Client) CreateUser(ctx context.Context, u wire.User, password string) error {
	return c.alterUser(ctx, wire.UserCreate, u, password)
}

// SetPassword replaces a user's password, which ends the connections that
// logged in with the old one. That includes this client's own.
func (c *Client) SetPassword(ctx context.Context, name, password string) error {
	return c.alterUser(ctx, wire.UserSetPassword, wire.User{Name: name}, password)
}

// ImportUser creates a user with verifiers that were derived elsewhere, one for each SCRAM
// mechanism by which it can log in. With replace the user must exist, and only its password changes.
func (o Operator) ImportUser(ctx context.Context, name string, verifiers []wire.Verifier, replace bool) error {
	req := &wire.AlterUserRequest{Request: newRequest(), Action: wire.UserCreate, User: wire.User{Name: name}, Verifiers: verifiers}
	if replace {
		req.Action = wire.UserSetPassword
	}
	return sendChange(ctx, o.askAny, req, new(wire.AlterUserResponse))
}

// AlterUser sets a user's Tenant and Superuser, also for its open connections.
func (c *Client) AlterUser(ctx context.Context, u wire.User) error {
	return c.alterUser(ctx, wire.UserAlter, u, "")
}

// AlterRoles adds and removes roles of a user, also for its open connections. They are named
// without wire.RolePrefix. One that is in both lists is granted.
func (c *Client) AlterRoles(ctx context.Context, name string, grant, revoke []string) error {
	req := &wire.AlterUserRequest{
		Request: newRequest(), Action: wire.UserAlterRoles, User: wire.User{Name: name}, Grant: grant, Revoke: revoke,
	}
	return sendChange(ctx, c.askAny, req, new(wire.AlterUserResponse))
}

// DeleteUser deletes a user with the ACLs that allow it something, and ends its connections.
// It is Operator.RemoveUser without options.
func (c *Client) DeleteUser(ctx context.Context, name string) error {
	_, err := c.Operator().RemoveUser(ctx, name, RemoveUserOptions{})
	return err
}

func (c *Client) alterUser(ctx context.Context, action wire.UserAction, u wire.User, password string) (err error) {
	req := &wire.AlterUserRequest{Request: newRequest(), Action: action, User: u}
	if action == wire.UserCreate && u.Roles != "" {
		req.Grant = strings.Split(u.Roles, ",")
	}
	if password != "" || action == wire.UserSetPassword {
		if req.Verifiers, err = wire.NewVerifiers(password); err != nil {
			return err
		}
	}
	return sendChange(ctx, c.askAny, req, new(wire.AlterUserResponse))
}

// askAny sends an admin request that any broker can answer.
func (c *Client) askAny(ctx context.Context, req, resp wire.Message) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	return c.meta.ask(ctx, req, resp)
}

// ListUsers lists the users by name.
func (c *Client) ListUsers(ctx context.Context) ([]wire.User, error) {
	var resp wire.ListUsersResponse
	err := c.askAny(ctx, new(wire.ListUsersRequest), &resp)
	return resp.Users, err
}

// CreateACLs adds ACLs. When it returns, every responsive broker applies them.
func (c *Client) CreateACLs(ctx context.Context, acls ...wire.ACL) error {
	return sendChange(ctx, c.askAny, &wire.AlterACLsRequest{Add: acls}, new(wire.AlterACLsResponse))
}

// DeleteACLs removes exactly these ACLs, where they exist.
func (c *Client) DeleteACLs(ctx context.Context, acls ...wire.ACL) error {
	return sendChange(ctx, c.askAny, &wire.AlterACLsRequest{Remove: acls}, new(wire.AlterACLsResponse))
}

// ListACLs lists the ACLs by principal.
func (c *Client) ListACLs(ctx context.Context) ([]wire.ACL, error) {
	var resp wire.ListACLsResponse
	err := c.askAny(ctx, new(wire.ListACLsRequest), &resp)
	return resp.ACLs, err
}

// CheckACL says whether an operation would be allowed, and by which rule.
func (c *Client) CheckACL(ctx context.Context, req wire.CheckACLRequest) (wire.CheckACLResponse, error) {
	var resp wire.CheckACLResponse
	err := c.askAny(ctx, &req, &resp)
	return resp, err
}

// SetQuota changes a quota. A limit of 0 is removed, and wire.KeepQuota is left as it is.
// StoredBytes is also left if it is 0; wire.RemoveQuota removes it.
func (c *Client) SetQuota(ctx context.Context, q wire.Quota) error {
	return sendChange(ctx, c.askAny, &wire.SetQuotaRequest{Request: newRequest(), Quota: q}, new(wire.SetQuotaResponse))
}

// ListQuotas lists the quotas that SetQuota has set.
func (c *Client) ListQuotas(ctx context.Context) ([]wire.Quota, error) {
	var resp wire.ListQuotasResponse
	err := c.askAny(ctx, new(wire.ListQuotasRequest), &resp)
	return resp.Quotas, err
}

// ErrAuditOff says that the audit trail is empty because the broker keeps none.
var ErrAuditOff = errors.New("the audit trail is off; start the brokers with --auth or --audit")

// ReadAudit calls visit with each line of the audit trail, a wire.AuditRecord in
// JSON, up to the trail's end at the time of the call. Records older than since
// may be skipped. Pass the lines to a wire.AuditChain to verify them.
func (c *Client) ReadAudit(ctx context.Context, since time.Time, visit func(line []byte) error) error {
	req := wire.ReadAuditRequest{From: -1, Since: max(since.UnixMilli(), 0)}
	for end := wire.Offset(math.MaxInt64); req.From < end; {
		var resp wire.ReadAuditResponse
		if err := c.askAny(ctx, &req, &resp); err != nil {
			return err
		}
		if req.From < 0 {
			end = resp.End
		}
		if end == 0 && !resp.Enabled {
			return ErrAuditOff
		}
		if resp.Next <= req.From && !task.Sleep(ctx, c.o.BackoffMin) { // a new leader is catching up
			return ctx.Err()
		}
		for line := range bytes.Lines(resp.Lines) {
			if err := visit(line[:len(line)-1]); err != nil {
				return err
			}
		}
		req.From = resp.Next
	}
	return nil
}
