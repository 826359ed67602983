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

// checkRoleEntry lets a role's entry among the users hold only a tenant. A user with a password,
// from before roles, may have such a name too. image is nil for another cluster's entry.
func checkRoleEntry(image *coord.Image, req *wire.AlterUserRequest) error {
	u, creates := req.User, req.Action == wire.UserCreate
	role, isRole := strings.CutPrefix(u.Name, wire.RolePrefix)
	if !isRole || image == nil {
		return nil
	}
	if old := auth.Lookup(image, u.Name); !creates && (old.Tenant == "" || len(old.Verifiers) > 0) {
		return nil
	}
	if creates && u.Tenant == "" || u.Superuser || len(req.Verifiers)+len(req.Grant) > 0 {
		return wire.Errorf(wire.CodeInvalidName, "%.80q names a role, which needs only ACLs and members; it can have a tenant, but no password, roles or exemption from ACLs", u.Name)
	}
	if req.Action == wire.UserAlter && u.Tenant == "" { // it would pass for a user from before roles
		return wire.Errorf(wire.CodeInvalidName, "%.80q names a role; remove its tenant with `teralog user delete`", u.Name)
	}
	if creates {
		return acl.CheckRole(role)
	}
	return nil
}

// maxSpareMembers bounds the entries of auth.MemberTable whose users own no topic. They are
// not removed at once, since such a user may be about to create one.
const maxSpareMembers = 1024

// membershipOps returns the writes after which who's topics count for the tenant of its token.
// A token without a tenant changes nothing, or a login with fewer roles would free a quota.
func membershipOps(image *coord.Image, who *admission.Caller) []coord.Op {
	if who == nil || who.Identity() == who.Principal {
		return nil
	}
	role, _ := auth.TenantRole(image, auth.TokenRoles(who.Identity()))
	if old, _ := image.Get(auth.MemberTable, who.Principal); role == "" || role == string(old.Value) {
		return nil
	}
	var spare []coord.Item
	for item := range image.Items(auth.MemberTable, "") {
		if image.OwnedPartitions(item.Key) == 0 && item.Key != who.Principal {
			spare = append(spare, item)
		}
	}
	ops := []coord.Op{{Table: auth.MemberTable, Key: who.Principal, Value: []byte(role)}}
	if len(spare) >= maxSpareMembers {
		oldest := slices.MinFunc(spare, func(a, b coord.Item) int { return cmp.Compare(a.Version, b.Version) })
		ops = append(ops, coord.Op{Table: auth.MemberTable, Key: oldest.Key, Delete: true})
	}
	return ops
}

// withMembership is withCurrent for a request that may make who the owner of more partitions.
func (s *Service) withMembership(who *admission.Caller, fail func(error), f func(*coord.Image)) {
	s.withCurrent(fail, func(image *coord.Image) {
		ops := membershipOps(image, who)
		if ops == nil {
			f(image)
			return
		}
		s.Publish(coord.Put{Ops: ops}, func(err error) {
			if err != nil {
				fail(err)
				return
			}
			s.withCurrent(fail, f)
		})
	})
}

// NoteLogin audits a login, and moves the user's topics to the tenant of its token. If that
// fails, the next login tries again.
func (s *Service) NoteLogin(who *admission.Caller, mechanism string) {
	s.Trail.Login(who, mechanism)
	image := s.Image()
	if image.OwnedPartitions(who.Principal) == 0 {
		return
	}
	ops := membershipOps(image, who)
	if ops == nil {
		return
	}
	if _, busy := s.movingOwners.LoadOrStore(who.Principal, true); !busy {
		s.Publish(coord.Put{Ops: ops}, func(error) { s.movingOwners.Delete(who.Principal) })
	}
}
