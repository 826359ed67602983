package auth

import (
	"cmp"

	"github.com/teralog/teralog/coord"
)

// MemberTable holds, by user, the role from which its last token had a tenant, since a topic's
// owner is only a name.
const MemberTable = "tenant.members"

// TenantRole returns the first of some roles, by name, whose entry in UserTable has a tenant.
// The roles have wire.RolePrefix.
func TenantRole(image *coord.Image, roles []string) (first, tenant string) {
	for _, role := range roles {
		if _, exists := image.Get(UserTable, role); !exists || first != "" && first < role {
			continue
		}
		if u := Lookup(image, role); u.Tenant != "" && len(u.Verifiers) == 0 { // else a user from before roles
			first, tenant = role, u.Tenant
		}
	}
	return first, tenant
}

// tenantOf returns the tenant of an identity whose user is u, or "". The first of these decides:
// the user's own, that of its stored roles, that of its token, and that of an earlier token.
func (u User) tenantOf(image *coord.Image, identity string) string {
	name := Name(identity)
	member, _ := image.Get(MemberTable, name)
	_, stored := TenantRole(image, u.rolesOf(name))
	_, current := TenantRole(image, TokenRoles(identity))
	_, earlier := TenantRole(image, []string{string(member.Value)})
	return cmp.Or(u.Tenant, stored, current, earlier)
}

// OwnerTenant returns the tenant that a user's topics count for, or "".
func OwnerTenant(image *coord.Image, name string) string {
	return Lookup(image, name).tenantOf(image, name)
}
