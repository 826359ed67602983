package clusterfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

var booleans = map[string]bool{"true": true, "yes": true, "on": true, "false": false, "no": false, "off": false}

// exportUsers leaves out the built-in superuser. Created without a password, it would
// keep a new cluster from taking the one in admin-password-file.
func exportUsers(image *coord.Image) (all []*section) {
	for item := range image.Items(auth.UserTable, "") {
		s, u := &section{kind: "user", names: []string{item.Key}}, auth.Lookup(image, item.Key)
		if u.Tenant != "" {
			s.add("tenant", u.Tenant)
		}
		if u.Superuser {
			s.add("superuser", "true")
		}
		if len(u.Roles) > 0 {
			s.add("roles", strings.Join(u.Roles, ","))
		}
		if item.Key != auth.Admin {
			all = append(all, s)
		}
	}
	return all
}

func planUser(p *planner, s *section) {
	old, given := auth.Lookup(p.image, s.names[0]), p.fields(s, "tenant", "superuser", "roles")
	u := wire.User{Name: s.names[0], Tenant: old.Tenant, Superuser: old.Superuser}
	var changes []manageapi.Change
	if e, ok := given["tenant"]; e.value() != old.Tenant && (ok || p.removes()) {
		u.Tenant = e.value()
		changes = append(changes, s.fieldChange(e, "tenant", cmp.Or(old.Tenant, "(default)"), cmp.Or(u.Tenant, "(default)")))
	}
	e, ok := given["superuser"]
	if on, valid := booleans[strings.ToLower(e.value())]; ok && !valid {
		p.note(e.line, fmt.Errorf("superuser takes true or false, not %.40q", e.value()))
	} else if on != old.Superuser && (ok || p.removes()) {
		u.Superuser = on
		changes = append(changes, s.fieldChange(e, "superuser", old.Superuser, on))
	}
	req := wire.AlterUserRequest{Action: wire.UserAlter, User: u}
	e, ok = given["roles"]
	roles := splitRoles(e.value())
	if !slices.Equal(roles, old.Roles) && (ok || p.removes()) {
		req.Grant, req.Revoke = roles, old.Roles
		changes = append(changes, s.fieldChange(e, "roles", joinRoles(old.Roles), joinRoles(roles)))
	}
	switch lines := map[string]int{"tenant": given["tenant"].line, "role": e.line}; {
	case u.Name == auth.Admin:
		p.note(s.line, errors.New("the built-in user "+auth.Admin+" does not belong in the file"))
	case old.Superuser && !u.Superuser && u.Name == p.who.Principal:
		p.note(s.line, errOwnUser)
	case old.Version == 0:
		req.Action = wire.UserCreate
		attributes := fmt.Sprintf("tenant=%s superuser=%t", cmp.Or(u.Tenant, "(default)"), u.Superuser)
		if len(roles) > 0 {
			attributes += " roles=" + joinRoles(roles)
		}
		p.add(phaseAccounts, req, lines, s.change(s.line, "create", "%s, without a password", attributes))
	default:
		p.add(phaseAccounts, req, lines, changes...)
	}
}

// splitRoles returns a list of roles in its stored order.
func splitRoles(list string) (roles []string) {
	for role := range strings.SplitSeq(list, ",") {
		if role = strings.TrimPrefix(strings.TrimSpace(role), wire.RolePrefix); role != "" {
			roles = append(roles, role)
		}
	}
	slices.Sort(roles)
	return slices.Compact(roles)
}

func joinRoles(roles []string) string { return cmp.Or(strings.Join(roles, ","), "(none)") }

// fieldChange describes a new value. e is zero if the section lacks the key.
func (s *section) fieldChange(e entry, key string, from, to any) manageapi.Change {
	action := "alter"
	if e.line == 0 {
		action = "delete"
	}
	return s.change(cmp.Or(e.line, s.line), action, "%s: %v -> %v", key, from, to)
}

var errOwnUser = errors.New("the file would delete or demote the user that applies it")

func removeUser(p *planner, s *section) {
	switch name := s.names[0]; {
	case !p.removes():
	case name == p.who.Principal:
		p.note(0, errOwnUser)
	default:
		p.add(phaseRemove, wire.AlterUserRequest{Action: wire.UserDelete, User: wire.User{Name: name}}, nil, s.change(0, "delete", ""))
	}
}
