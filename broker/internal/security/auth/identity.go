package auth

import (
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// An identity is the text by which a caller is known where its connection is not: at the
// controller, at a broker that serves a relayed request, and in a delayed record. For a
// password or a certificate it is the user's name. For a token it is
//
//	| name | 0 | role | 0 | role | … |
//
// with at least the first 0. No name or role contains that byte.
const separator = "\x00"

func tokenIdentity(name string, roles []string) string {
	return name + separator + strings.Join(roles, separator)
}

// Name returns the user's name in an identity.
func Name(identity string) string {
	name, _, _ := strings.Cut(identity, separator)
	return name
}

// Resolve returns a caller with the rights that an identity has in image, and no Guard.
func Resolve(image *coord.Image, identity string) *admission.Caller {
	who := new(admission.Caller)
	Lookup(image, Name(identity)).grant(who, identity)
	return who
}

// grant gives a new caller the rights of an identity whose user is u.
func (u User) grant(who *admission.Caller, identity string) {
	who.Principal = Name(identity)
	who.Superuser = u.Superuser && identity == who.Principal
	who.SetRoles(identity, u.rolesOf(identity))
}

// rolesOf returns the roles of u and of the identity's token, as ACLs name them.
func (u User) rolesOf(identity string) (all []string) {
	for _, role := range slices.Concat(u.Roles, strings.Split(identity, separator)[1:]) {
		if role != "" {
			all = append(all, wire.RolePrefix+role)
		}
	}
	return all
}

// TokenRoles returns the roles that an identity has from its token, as ACLs name them.
func TokenRoles(identity string) []string { return User{}.rolesOf(identity) }
