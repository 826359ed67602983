package console

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/wire"
)

// An AccessPage holds a page of the users that match, and one of the ACLs.
type AccessPage struct {
	Enforced  bool        `json:"enforced"` // this broker requires logins
	Users     []shownUser `json:"users"`
	ACLs      []shownACL  `json:"acls"`
	UserCount int         `json:"user_count"`
	ACLCount  int         `json:"acl_count"`
}

type shownUser struct {
	Name        string `json:"name"`
	Tenant      string `json:"tenant"`
	Superuser   bool   `json:"superuser"`
	HasPassword bool   `json:"has_password"`
	Roles       string `json:"roles"` // separated by commas
}

type shownACL struct {
	Principal string `json:"principal"`
	Host      string `json:"host"`
	Type      string `json:"resource_type"`
	Name      string `json:"resource"`
	Prefixed  bool   `json:"prefixed"`
	Op        string `json:"operation"`
	Deny      bool   `json:"deny"`
}

func (b *Broker) listAccess(q *Query) (any, error) {
	var users wire.ListUsersResponse
	var acls wire.ListACLsResponse
	if err := cmp.Or(b.ask(q, b.Node, &wire.ListUsersRequest{}, &users), b.ask(q, b.Node, &wire.ListACLsRequest{}, &acls)); err != nil {
		return nil, err
	}
	page := AccessPage{Enforced: b.Logins, Users: []shownUser{}, ACLs: []shownACL{}}
	for _, u := range users.Users {
		if q.finds(u.Name, u.Tenant, u.Roles) {
			page.Users = append(page.Users, shownUser(u))
		}
	}
	for _, a := range acls.ACLs {
		if q.finds(a.Principal, a.Name) {
			page.ACLs = append(page.ACLs, shownACL{a.Principal, cmp.Or(a.Host, wire.Wildcard), a.Type.String(), a.Name, a.Prefixed, a.Op.String(), a.Deny})
		}
	}
	slices.SortStableFunc(page.ACLs, func(a, b shownACL) int { return cmp.Compare(a.Principal, b.Principal) })
	page.UserCount, page.ACLCount = len(page.Users), len(page.ACLs)
	page.Users, page.ACLs = pageOf(q, page.Users, maxRows), pageOf(q, page.ACLs, maxRows)
	return page, nil
}
