package security

import (
	"cmp"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// maxRoles bounds the roles that are stored with one user.
const maxRoles = 64

// namedBy returns a caller that stands for the principal of an ACL: a user with its stored
// roles, or a member of just one role.
func namedBy(image *coord.Image, principal string) *admission.Caller {
	if !wire.IsRole(principal) {
		return auth.Resolve(image, principal)
	}
	who := &admission.Caller{Principal: principal}
	who.SetRoles(principal, []string{principal})
	return who
}

// roleMembers returns the stored roles of each user that has some, as ACLs name them.
func roleMembers(image *coord.Image) map[string][]string {
	members := map[string][]string{}
	for item := range image.Items(auth.UserTable, "") {
		if roles := auth.Resolve(image, item.Key).Roles(); len(roles) > 0 {
			members[item.Key] = roles
		}
	}
	return members
}

// checkNewRule validates the principal of a new rule. An older one may always be removed.
func checkNewRule(c aclChange) error {
	if c.remove {
		return nil
	}
	if role, ok := strings.CutPrefix(c.Principal, wire.RolePrefix); ok {
		return acl.CheckRole(role)
	}
	return nil
}

// checkRoles validates the roles that a user is to have.
func checkRoles(roles []string) error {
	if len(roles) > maxRoles {
		return wire.Errorf(wire.CodeTooLarge, "a user has at most %d roles", maxRoles)
	}
	for _, role := range roles {
		if strings.Contains(role, ",") || wire.IsRole(role) {
			return wire.Errorf(wire.CodeInvalidName, "%.80q: a user's role is written without commas and without %s", role, wire.RolePrefix)
		}
		if err := acl.CheckRole(role); err != nil {
			return err
		}
	}
	return nil
}

// checkRoleChange validates the roles in a request.
func checkRoleChange(image *coord.Image, req *wire.AlterUserRequest) error {
	switch {
	case len(req.Grant)+len(req.Revoke) == 0:
		return nil
	case req.Action == wire.UserSetPassword || req.Action == wire.UserDelete:
		return invalid("this action changes no roles")
	}
	if err := cmp.Or(checkRoles(req.Grant), checkRoles(req.Revoke)); err != nil {
		return err
	}
	return checkRoles(rolesAfter(auth.Lookup(image, req.User.Name).Roles, req))
}

// rolesAfter applies a request to a user's roles. One in both of its lists is granted.
func rolesAfter(old []string, req *wire.AlterUserRequest) []string {
	kept := slices.DeleteFunc(slices.Clone(old), func(role string) bool { return slices.Contains(req.Revoke, role) })
	return slices.Compact(slices.Sorted(slices.Values(append(kept, req.Grant...))))
}
