package oidc

import (
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/wire"
)

const (
	// maxRoleBytes bounds a token's roles, each with one more byte, since they travel with
	// relayed requests and delayed records.
	maxRoleBytes = 4 << 10
	// earlyLeeway allows for a provider whose clock is ahead. An expiry has no leeway.
	earlyLeeway = time.Minute
	maxSeconds  = 7e9 // in the year 2191
)

// Rules say what the claims of a token must be.
type Rules struct {
	Issuer     string
	Audience   string
	UserClaim  string
	RolesClaim string // a name, or a path such as realm_access.roles; empty: tokens grant no roles
}

// A Login is what a token says of its bearer.
type Login struct {
	User    string
	Roles   []string // sorted, without wire.RolePrefix
	Expires int64    // Unix milliseconds, exclusive
}

// check returns the login in claims at now, in Unix milliseconds. With an error, only its
// User may be set.
func (r Rules) check(claims object, now int64) (l Login, err error) {
	l.User, _ = claims.find(r.UserClaim).(string)
	expires, hasExpiry := claims.time("exp")
	notBefore, hasStart := claims.time("nbf")
	switch {
	case claims.text("iss") != r.Issuer:
		return l, refuse("the token's issuer is %.200q, not that in oidc-issuer", claims.text("iss"))
	case !slices.Contains(texts(claims["aud"]), r.Audience):
		return l, refuse("the token's audience does not include %q", r.Audience)
	case !hasExpiry || !hasStart && claims["nbf"] != nil:
		return l, refuse("the token needs an expiry, and its times must be numbers")
	case now >= expires:
		return l, refuse("the token expired at %s", formatTime(expires))
	case now < notBefore-earlyLeeway.Milliseconds():
		return l, refuse("the token is not valid before %s", formatTime(notBefore))
	case claims["cnf"] != nil:
		return l, refuse("the token is bound to a key; only bearer tokens are accepted")
	case wire.CheckPrincipal(l.User) != nil || wire.IsRole(l.User):
		return l, refuse("the token's claim %q is missing or not a valid user name (oidc-user-claim)", r.UserClaim)
	case r.UserClaim == "email" && (claims["email_verified"] == false || claims["email_verified"] == "false"):
		return l, refuse("the token's email address is not verified")
	}
	roles, err := r.roles(claims)
	if err == nil {
		l.Roles, l.Expires = roles, expires
	}
	return l, err
}

// roles refuses a token whose roles it cannot tell, because a rule may deny one of them. It
// leaves out those that no rule can name.
func (r Rules) roles(claims object) ([]string, error) {
	if r.RolesClaim == "" {
		return nil, nil
	}
	value := claims.find(r.RolesClaim)
	if elsewhere, _ := claims["_claim_names"].(map[string]any); elsewhere[r.RolesClaim] != nil {
		return nil, refuse("the provider has left the claim %q out of the token; it may have too many values", r.RolesClaim)
	}
	roles := texts(value)
	if list, isList := value.([]any); value != nil && (isList && len(roles) != len(list) || !isList && roles == nil) {
		return nil, refuse("the token's claim %q is not a string or a list of strings (oidc-roles-claim)", r.RolesClaim)
	}
	if r.RolesClaim == "scope" || r.RolesClaim == "scp" {
		roles = strings.Fields(strings.Join(roles, " "))
	}
	roles = slices.DeleteFunc(roles, func(role string) bool { return acl.CheckRole(role) != nil })
	slices.Sort(roles)
	roles = slices.Compact(roles)
	if len(strings.Join(roles, " ")) >= maxRoleBytes {
		return nil, refuse("the token's %d roles exceed %s", len(roles), wire.FormatSize(maxRoleBytes))
	}
	return roles, nil
}

// find returns a member, or follows the dots in path into nested objects. Names may
// themselves contain dots, as URLs do.
func (o object) find(path string) any {
	if value, ok := o[path]; ok {
		return value
	}
	for i := range len(path) {
		if inner, ok := o[path[:i]].(map[string]any); ok && path[i] == '.' {
			return object(inner).find(path[i+1:])
		}
	}
	return nil
}

// time returns a NumericDate in Unix milliseconds.
func (o object) time(name string) (int64, bool) {
	seconds, ok := o[name].(float64)
	return int64(min(max(seconds, 0), maxSeconds) * 1000), ok
}

// texts returns a string, or the strings in a list.
func texts(value any) (all []string) {
	list, ok := value.([]any)
	if !ok {
		list = []any{value}
	}
	for _, v := range list {
		if s, ok := v.(string); ok {
			all = append(all, s)
		}
	}
	return all
}

func formatTime(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }
