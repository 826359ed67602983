package security

import (
	"cmp"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Prepare authorizes a caller's metadata command and attaches its principal and
// its audit record. done receives the command to submit.
func (s *Service) Prepare(who *admission.Caller, cmd coord.Command, done func(coord.Command, error)) {
	if !s.Trail.Enabled {
		done(s.Trail.Wrap(who, cmd), nil) // for the topic's partition quota
		return
	}
	s.withMembership(who, func(err error) { done(nil, err) }, func(image *coord.Image) {
		cmd := keepOwner(who, cmd)
		needs, record := s.Rules.Judge(image, audit.Principal(who), cmd)
		if err := cmp.Or(needs.Check(who), s.checkDelayOwner(who, image, cmd)); err != nil {
			done(nil, err)
			return
		}
		done(s.Trail.Wrap(who, cmd, record), nil)
	})
}

// Put is Prepare and then Publish.
func (s *Service) Put(who *admission.Caller, put coord.Put, done func(error)) {
	s.Prepare(who, put, func(cmd coord.Command, err error) {
		if err != nil {
			done(err)
			return
		}
		s.Publish(cmd, done)
	})
}

// keepOwner makes the caller the owner of a new topic unless it names another,
// and keeps a reset of all settings from dropping the owner.
func keepOwner(who *admission.Caller, cmd coord.Command) coord.Command {
	if who == nil || who.Principal == "" {
		return cmd
	}
	owner := Owner(who.Principal)
	switch c := cmd.(type) {
	case coord.CreateTopic:
		c.Settings = slices.DeleteFunc(slices.Clone(c.Settings), func(s wire.Setting) bool {
			return coord.CanonicalSettings([]wire.Setting{s})[0] == wire.Setting{Key: owner.Key, Value: "none"}
		})
		if !slices.ContainsFunc(coord.CanonicalSettings(c.Settings), func(s wire.Setting) bool { return s.Key == owner.Key }) {
			c.Settings = append(c.Settings, owner)
		}
		return c
	case coord.AlterTopic:
		if len(c.Unset) > 1 {
			c.Unset = slices.DeleteFunc(slices.Clone(c.Unset), func(key string) bool { return key == owner.Key })
		}
		return c
	}
	return cmd
}

// Recheck is the controller's check of a command, against the metadata that the
// command will change. The client's address is known only to the broker that
// checked it first, so rules for specific hosts count in the client's favour.
// s may be nil; it only saves work.
func Recheck(s *Service, rules Rules, image *coord.Image, identity string, cmd coord.Command) error {
	if identity != audit.Broker && identity != audit.Anonymous {
		who := auth.Resolve(image, identity)
		needs, _ := rules.Judge(image, who.Principal, cmd)
		g := guard{policy: acl.NewPolicy(fromAnyHost(acl.Of(image, who.Principal, who.Roles()...)))}
		if slices.ContainsFunc(needs, mayBeDerived) {
			g.owners = ownership.NewIndex(image, s.lastOwners()) // OwnersIn would keep the image, which is a draft
		}
		who.Guard = g
		if err := needs.Check(who); err != nil {
			return err
		}
	}
	switch c := cmd.(type) {
	case coord.CreateTopic:
		if image.AnyTopic(c.Name) != nil {
			break // a repeat, or TOPIC_EXISTS
		}
		owner := ""
		for _, s := range coord.CanonicalSettings(c.Settings) {
			if s.Key == "owner" {
				owner = strings.TrimPrefix(s.Value, "user:")
			}
		}
		return checkPartitions(image, c.Name, owner, int64(c.Partitions))
	case coord.AddPartitions:
		if t := image.TopicByID(c.ID); t != nil && int(c.Total) > len(t.Partitions) {
			return checkPartitions(image, t.Name, t.Config.Owner, int64(c.Total))
		}
	}
	return nil
}

// fromAnyHost changes rules in place so that those for specific hosts count in the client's favour.
func fromAnyHost(rules []wire.ACL) []wire.ACL {
	rules = slices.DeleteFunc(rules, func(a wire.ACL) bool { return a.Deny && a.Host != wire.Wildcard })
	for i := range rules {
		rules[i].Host = wire.Wildcard
	}
	return rules
}

func mayBeDerived(p Permission) bool {
	return p.Op == wire.OpDelete && (wire.IsRetryTopic(p.Name) || wire.IsDeadLetterTopic(p.Name))
}

// checkPartitions applies the partition quotas to a topic that is to have total partitions.
func checkPartitions(image *coord.Image, name, owner string, total int64) error {
	var present int
	if t := image.AnyTopic(name); t != nil {
		present = len(t.States)
	}
	check := func(scope wire.QuotaScope, of string, count func() int) error {
		item, _ := image.Get(admission.QuotaTable, admission.QuotaKey(scope, of))
		limit := admission.DecodeQuota(item).Partitions
		if limit == 0 {
			return nil
		}
		if used := total + int64(count()-present); used > limit {
			return wire.Errorf(wire.CodePartitionQuota, "%s %s would have %d partitions; its quota is %d", scope, of, used, limit)
		}
		return nil
	}
	tenant := tenantOf(image, owner)
	return cmp.Or(
		check(wire.QuotaTopic, name, func() int { return present }),
		check(wire.QuotaUser, owner, func() int { return image.OwnedPartitions(owner) }),
		check(wire.QuotaTenant, tenant, func() int { return tenantPartitions(image, tenant) }))
}

// tenantOf returns "" for a topic without an owner.
func tenantOf(image *coord.Image, owner string) string {
	if owner == "" {
		return ""
	}
	return cmp.Or(auth.OwnerTenant(image, owner), admission.DefaultTenant)
}

func tenantPartitions(image *coord.Image, tenant string) (total int) {
	for owner, partitions := range image.Owners() {
		if tenantOf(image, owner) == tenant {
			total += partitions
		}
	}
	return total
}
