package security

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// ListUsers lists the users, without their verifiers.
func (s *Service) ListUsers(_ *admission.Caller, _ *wire.ListUsersRequest, reply func(wire.Message, error)) {
	s.answer(reply, func(image *coord.Image) (wire.Message, error) {
		resp := new(wire.ListUsersResponse)
		for item := range image.Items(auth.UserTable, "") {
			u := auth.Lookup(image, item.Key)
			resp.Users = append(resp.Users, wire.User{Name: item.Key, Tenant: u.Tenant, Superuser: u.Superuser, HasPassword: len(u.Verifiers) > 0,
				Roles: strings.Join(u.Roles, ",")})
		}
		return resp, nil
	})
}

// AlterUser creates, changes or deletes a user.
func (s *Service) AlterUser(who *admission.Caller, req *wire.AlterUserRequest, reply func(wire.Message, error)) {
	done := func(err error) { reply(&wire.AlterUserResponse{}, err) }
	s.withCurrent(done, func(image *coord.Image) {
		if image.Applied(req.Request) {
			done(nil)
			return
		}
		if err := checkUserRequest(image, req); err != nil {
			done(err)
			return
		}
		s.Publish(s.UserCommand(who, image, req), func(err error) {
			switch name := req.User.Name; {
			case !errors.Is(err, wire.CodeConflict):
			case req.Action == wire.UserCreate:
				err = wire.Errorf(wire.CodeUserExists, "user %s already exists", name)
			case auth.Lookup(image, name).Version == 0:
				err = wire.Errorf(wire.CodeUnknownUser, "there is no user %s", name)
			default:
				err = errRace
			}
			done(err)
		})
	})
}

func checkTenant(name string) error {
	if !wire.ValidName(name) || len(name) > 64 {
		return wire.Errorf(wire.CodeInvalidName, "%.80q is not a tenant name: use up to 64 of A-Z a-z 0-9 . _ -", name)
	}
	return nil
}

func checkUserRequest(image *coord.Image, req *wire.AlterUserRequest) error {
	u := req.User
	switch err := cmp.Or(wire.CheckPrincipal(u.Name), checkTenant(cmp.Or(u.Tenant, admission.DefaultTenant))); {
	case err != nil:
		return err
	case req.Action > wire.UserAlterRoles:
		return invalid("unknown action %d", req.Action)
	case len(req.Verifiers) > 2 || slices.ContainsFunc(req.Verifiers, func(v wire.Verifier) bool { return !v.Valid() }):
		return invalid("expected at most two SCRAM verifiers, with %d to %d iterations and a salt of at least %d bytes", wire.MinIterations, wire.MaxIterations, wire.SaltBytes)
	case u.Name == auth.Admin && (req.Action == wire.UserDelete || req.Action == wire.UserAlter && !u.Superuser):
		return invalid("the superuser %s cannot be deleted or demoted; change its password instead", auth.Admin)
	case req.Action == wire.UserCreate:
		return cmp.Or(checkRoleEntry(image, req), checkRoleChange(image, req), checkCapacity(image, auth.UserTable, 1))
	}
	return cmp.Or(checkRoleEntry(image, req), checkRoleChange(image, req))
}

// describeUser returns the attributes of u for an audit record.
func describeUser(u auth.User) string {
	text := fmt.Sprintf("tenant=%s superuser=%t", u.Tenant, u.Superuser)
	if len(u.Roles) > 0 {
		text += " roles=" + strings.Join(u.Roles, ",")
	}
	return text
}

// UserCommand returns the command for a valid request. It fails with CONFLICT
// if the user is not as in image. That is left to the controller, which also
// recognizes a repeat of a request that succeeded.
func (s *Service) UserCommand(who *admission.Caller, image *coord.Image, req *wire.AlterUserRequest) coord.Command {
	u := auth.Lookup(image, req.User.Name)
	op := coord.Op{Table: auth.UserTable, Key: req.User.Name, Expect: cmp.Or(u.Version, math.MaxInt64)}
	r := wire.AuditRecord{ResourceType: "user", Resource: op.Key}
	u.Roles = rolesAfter(u.Roles, req)
	switch req.Action {
	case wire.UserCreate:
		u = auth.User{Tenant: req.User.Tenant, Superuser: req.User.Superuser, Verifiers: req.Verifiers, Roles: rolesAfter(nil, req)}
		op.Expect, r.Action, r.Detail = coord.Absent, "user.create", describeUser(u)
	case wire.UserSetPassword:
		u.Verifiers, r.Action = req.Verifiers, "user.passwd"
	case wire.UserAlter:
		u.Tenant, u.Superuser = req.User.Tenant, req.User.Superuser
		fallthrough
	case wire.UserAlterRoles:
		r.Action, r.Detail = "user.alter", describeUser(u)
	case wire.UserDelete:
		op.Delete, r.Action = true, "user.delete"
	}
	if !op.Delete {
		op.Value = u.Encode()
	}
	return s.Trail.Wrap(who, coord.Put{Request: req.Request, Ops: []coord.Op{op}}, r)
}

// A VerifierChange replaces or removes a user's verifiers for some mechanisms.
type VerifierChange struct {
	Request wire.UUID
	User    string
	Set     []wire.Verifier
	Remove  []wire.Mechanism
}

// AlterVerifiers is AlterUser for Kafka's tools, which know a user only by its verifiers.
// The first one creates the user, and the last deletes it unless it has other attributes.
func (s *Service) AlterVerifiers(who *admission.Caller, change VerifierChange, done func(error)) {
	s.withCurrent(done, func(image *coord.Image) {
		req, err := change.request(auth.Lookup(image, change.User))
		if err == nil {
			err = checkUserRequest(image, req)
		}
		if err != nil {
			done(err)
			return
		}
		s.Publish(s.UserCommand(who, image, req), func(err error) { done(retryConflict(err)) })
	})
}

func (c VerifierChange) request(u auth.User) (*wire.AlterUserRequest, error) {
	remove := func(m wire.Mechanism) (found bool) {
		before := len(u.Verifiers)
		u.Verifiers = slices.DeleteFunc(u.Verifiers, func(v wire.Verifier) bool { return v.Mechanism == m })
		return len(u.Verifiers) < before
	}
	for _, m := range c.Remove {
		if !remove(m) {
			return nil, wire.Errorf(wire.CodeUnknownUser, "user %.80q has no password for %s", c.User, m)
		}
	}
	for _, v := range c.Set {
		remove(v.Mechanism)
	}
	req := &wire.AlterUserRequest{Request: c.Request, Action: wire.UserSetPassword, User: wire.User{Name: c.User}, Verifiers: append(u.Verifiers, c.Set...)}
	if u.Version == 0 {
		req.Action = wire.UserCreate
	} else if len(req.Verifiers) == 0 && (u.Tenant == "" && !u.Superuser && len(u.Roles) == 0 || c.User == auth.Admin) {
		req.Action = wire.UserDelete // which is refused for the admin
	}
	return req, nil
}
