package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// RemoveUserOptions modify RemoveUser.
type RemoveUserOptions struct {
	KeepRules bool // for a certificate or a token of the same name
	DryRun    bool // check, and change nothing
}

// RemovedUser has the ACLs that named a user when it was removed.
type RemovedUser struct {
	Removed, Kept []wire.ACL
}

// RemoveUser deletes a user and the ACLs that allow it something, so that a later user of that
// name inherits no rights. Denials stay, as do the rules of a role, whose members still exist.
// It fails with CONFLICT while delayed records are pending that would lose their right to be delivered.
// The rules go first, so a call that has failed halfway can be repeated.
func (o Operator) RemoveUser(ctx context.Context, name string, options RemoveUserOptions) (RemovedUser, error) {
	users, err := o.ListUsers(ctx)
	if err != nil {
		return RemovedUser{}, err
	}
	i := slices.IndexFunc(users, func(u wire.User) bool { return u.Name == name })
	switch {
	case name == "admin":
		return RemovedUser{}, wire.Errorf(wire.CodeInvalidRequest, "the superuser admin cannot be deleted; change its password instead")
	case i < 0:
		return RemovedUser{}, wire.Errorf(wire.CodeUnknownUser, "there is no user %.80q", name)
	}
	acls, err := o.ListACLs(ctx)
	if err != nil {
		return RemovedUser{}, err
	}
	var rules RemovedUser
	for _, a := range acls {
		switch {
		case a.Principal != name:
		case a.Deny || options.KeepRules || wire.IsRole(name):
			rules.Kept = append(rules.Kept, a)
		default:
			rules.Removed = append(rules.Removed, a)
		}
	}
	own := o.o.Credentials != nil && o.o.Credentials.User == name
	if own && !users[i].Superuser && slices.ContainsFunc(rules.Removed, func(a wire.ACL) bool { return a.Type == wire.ResourceCluster }) {
		return RemovedUser{}, wire.Errorf(wire.CodeInvalidRequest, "user %s cannot delete itself, since that needs the rules that go first; log in as another user", name)
	}
	if losesRights := !options.KeepRules || users[i].Superuser || users[i].Roles != ""; losesRights && !wire.IsRole(name) {
		if err := o.checkNoDelaysOf(ctx, name); err != nil {
			return RemovedUser{}, err
		}
	}
	if options.DryRun {
		return rules, nil
	}
	if len(rules.Removed) > 0 {
		if err := o.DeleteACLs(ctx, rules.Removed...); err != nil {
			return RemovedUser{}, err
		}
	}
	return rules, o.alterUser(ctx, wire.UserDelete, wire.User{Name: name}, "")
}

// checkNoDelaysOf returns an error unless every shard has said that it has no records of user.
func (o Operator) checkNoDelaysOf(ctx context.Context, user string) error {
	ctx, cancel := o.bounded(ctx)
	defer cancel()
	counts, err := listShards(ctx, o.Client, wire.DelayCoordinator, func(shard int32) (int64, error) {
		var resp wire.UserDelaysResponse
		err := o.coordinators.askShard(ctx, wire.DelayCoordinator, shard, &wire.UserDelaysRequest{Shard: shard, User: user}, &resp)
		return resp.Pending, err
	})
	if errors.Is(err, wire.CodeUnsupportedVersion) {
		err = fmt.Errorf("%w; upgrade all brokers first. `teralog user passwd` locks the user out meanwhile", err)
	}
	if err != nil {
		return fmt.Errorf("cannot tell whether user %s has pending delayed records: %w", user, err)
	}
	var pending int64
	for _, n := range counts {
		pending += n
	}
	if pending > 0 {
		return wire.Errorf(wire.CodeConflict, "user %s has %d pending delayed records, which need its rights when they are due; "+
			"wait for them or cancel them. `teralog user passwd` locks the user out meanwhile", user, pending)
	}
	return nil
}
