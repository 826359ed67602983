package security

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// ListACLs lists the ACLs.
func (s *Service) ListACLs(_ *admission.Caller, _ *wire.ListACLsRequest, reply func(wire.Message, error)) {
	s.answer(reply, func(image *coord.Image) (wire.Message, error) {
		return &wire.ListACLsResponse{ACLs: acl.All(image)}, nil
	})
}

// CheckACL explains how an operation would be decided.
func (s *Service) CheckACL(caller *admission.Caller, req *wire.CheckACLRequest, reply func(wire.Message, error)) {
	s.answer(reply, func(image *coord.Image) (wire.Message, error) {
		host, err := netip.ParseAddr(req.Host)
		if err != nil && req.Host != "" || req.Name == wire.Wildcard || req.Op == wire.OpAll {
			return nil, invalid("a check takes one operation, one resource name and at most one IP address")
		}
		who := namedBy(image, req.Principal)
		if caller != nil && (req.Principal == "" || req.Principal == caller.Principal) {
			who = auth.Resolve(image, cmp.Or(caller.Identity(), wire.Wildcard))
		}
		if _, err := acl.Canonical(wire.ACL{Principal: who.Principal, Type: req.Type, Name: req.Name, Op: req.Op}); err != nil {
			return nil, err
		}
		if who.Superuser {
			return &wire.CheckACLResponse{Allowed: true, Reason: who.Principal + " is a superuser", Enforced: s.Enforced}, nil
		}
		owners := s.OwnersIn(image)
		g := guard{policy: acl.NewPolicy(acl.Of(image, who.Principal, who.Roles()...)), owners: owners}
		who.Host = host.Unmap().WithZone("")
		if req.Op == wire.OpAlterOnly { // no request needs it under that name
			req.Op = wire.OpAlter
		}
		d := g.decide(who, req.Op, req.Type, req.Name)
		return &wire.CheckACLResponse{Allowed: d.Allowed(), Reason: d.String(), Enforced: s.Enforced}, nil
	})
}

type aclChange struct {
	wire.ACL
	remove bool
}

func (c aclChange) record() wire.AuditRecord {
	r := wire.AuditRecord{Action: "acl.create", ResourceType: c.Type.String(), Resource: c.Name, Detail: c.String()}
	if c.remove {
		r.Action = "acl.delete"
	}
	return r
}

// AlterACLs removes and adds ACLs, with an audit record for each that changes.
// A large request takes several entries. Restrictions go first, so that no
// intermediate state allows what neither the old nor the new one does.
func (s *Service) AlterACLs(who *admission.Caller, add, remove []wire.ACL, done func(error)) {
	if err := who.Authorize(wire.OpAlter, wire.ResourceCluster, ""); err != nil {
		done(err)
		return
	}
	s.withCurrent(done, func(image *coord.Image) {
		changes, err := aclChanges(image, add, remove)
		if err != nil {
			done(err)
			return
		}
		s.applyACLs(who, image, changes, done)
	})
}

// aclChanges returns the changes that have an effect. An ACL in both lists is added.
func aclChanges(image *coord.Image, add, remove []wire.ACL) ([]aclChange, error) {
	var restrict, relax []aclChange
	seen, adding := map[wire.ACL]bool{}, 0
	for i, given := range slices.Concat(add, remove) {
		a, err := acl.Canonical(given)
		if err != nil {
			return nil, err
		}
		c := aclChange{a, i >= len(add)}
		if _, exists := image.Get(acl.Table, acl.Key(a)); !seen[a] && exists == c.remove {
			if err := checkNewRule(c); err != nil {
				return nil, err
			}
			if c.Deny != c.remove {
				restrict = append(restrict, c)
			} else {
				relax = append(relax, c)
			}
			if !exists {
				adding++
			}
		}
		seen[a] = true
	}
	return append(restrict, relax...), checkCapacity(image, acl.Table, adding)
}

// applyACLs commits changes, as many per entry as their audit records allow.
// Each is conditional on image, so a concurrent repeat records nothing twice.
func (s *Service) applyACLs(who *admission.Caller, image *coord.Image, changes []aclChange, done func(error)) {
	if len(changes) == 0 {
		done(nil)
		return
	}
	var put coord.Put
	var records []wire.AuditRecord
	for size := 0; len(changes) > 0 && size < coord.MaxValueBytes*3/4; changes = changes[1:] {
		c, key := changes[0], acl.Key(changes[0].ACL)
		old, _ := image.Get(acl.Table, key)
		r := c.record()
		put.Ops = append(put.Ops, coord.Op{Table: acl.Table, Key: key, Delete: c.remove, Expect: cmp.Or(old.Version, coord.Absent)})
		records, size = append(records, r), size+s.Trail.Size(who, r)
	}
	s.Publish(s.Trail.Wrap(who, put, records...), func(err error) {
		if err != nil {
			done(retryConflict(err))
			return
		}
		s.applyACLs(who, image, changes, done)
	})
}

func retryConflict(err error) error {
	if errors.Is(err, wire.CodeConflict) {
		return errRace
	}
	return err
}
