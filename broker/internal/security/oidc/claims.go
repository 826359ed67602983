package oidc

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const (
	// maxRoleBytes bounds a token's roles, each with one more byte, since they travel with
	// relayed requests and delayed records.
	maxRoleBytes = 12 << 10
	// earlyLeeway allows for a provider whose clock is ahead. An expiry has no leeway.
	earlyLeeway = time.Minute
	maxSeconds  = 7e9 // in the year 2191
)

// Rules say what the claims of a token must be.
type Rules struct {
	Issuer        string
	Audience      string
	AudienceClaim string // empty: aud. With another, Audience may list several, separated by commas
	UserClaim     string
	RolesClaim    string // a name, or a path such as realm_access.roles; empty: tokens grant no roles

	Prefix   string // is put before the user and each role
	Reserved string // the Prefix of another issuer, if there is one

	idToken bool // the token is known to be an ID token
}

// ServicePrefix keeps the users and roles of the issuer for services apart from all others.
const ServicePrefix = "service:"

// A Login is what a token says of its bearer.
type Login struct {
	User    string
	Roles   []string // sorted, without wire.RolePrefix
	Expires int64    // Unix milliseconds, exclusive
}

// check returns the login in claims at now, in Unix milliseconds. With an error, only its
// User may be set.
func (r Rules) check(claims object, now int64) (l Login, err error) {
	name, _ := claims.find(r.UserClaim).(string)
	l.User = r.Prefix + name
	expires, hasExpiry := claims.time("exp")
	notBefore, hasStart := claims.time("nbf")
	switch {
	case claims.text("iss") != r.Issuer:
		return l, refuse("the token's issuer is %.200q, not that in oidc-issuer or oidc-service-issuer", claims.text("iss"))
	case !r.hasAudience(claims):
		return l, refuse("the token's audience, in the claim %q, does not include %q", cmp.Or(r.AudienceClaim, "aud"), r.Audience)
	case !hasExpiry || !hasStart && claims["nbf"] != nil:
		return l, refuse("the token needs an expiry, and its times must be numbers")
	case now >= expires:
		return l, refuse("the token expired at %s", formatTime(expires))
	case now < notBefore-earlyLeeway.Milliseconds():
		return l, refuse("the token is not valid before %s", formatTime(notBefore))
	case claims["cnf"] != nil:
		return l, refuse("the token is bound to a key; only bearer tokens are accepted")
	case r.reserves(name):
		return l, refuse("only users of oidc-service-issuer begin with %s", r.Reserved)
	case name == "" || wire.CheckPrincipal(l.User) != nil || wire.IsRole(l.User):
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

func (r Rules) reserves(name string) bool {
	return r.Reserved != "" && strings.HasPrefix(name, r.Reserved)
}

func (r Rules) hasAudience(claims object) bool {
	if r.AudienceClaim == "" || r.AudienceClaim == "aud" {
		return slices.Contains(texts(claims["aud"]), r.Audience)
	}
	accepted := strings.Fields(strings.ReplaceAll(r.Audience, ",", " "))
	return slices.ContainsFunc(claims.values(r.AudienceClaim), func(s string) bool { return slices.Contains(accepted, s) })
}

// roles fails closed, because a rule may deny a role that it cannot tell: it refuses the token,
// or adds acl.UnknownRoles. It leaves out the roles that no rule can mean.
//
// A service's token without the claim has no roles, which is how providers say so. From a
// person's they also omit roles that exist, depending on the client, its scopes and the kind of token.
func (r Rules) roles(claims object) ([]string, error) {
	if r.RolesClaim == "" {
		return nil, nil
	}
	value := claims.find(r.RolesClaim)
	if elsewhere, _ := claims["_claim_names"].(map[string]any); elsewhere[r.RolesClaim] != nil || r.RolesClaim == "groups" && claims["hasgroups"] == true {
		return nil, refuse("the provider has left the claim %q out of the token; it may have too many values", r.RolesClaim)
	}
	if value == nil && (r.idToken || claims.isIDToken() || r.Prefix != ServicePrefix && claims.isPersonal()) {
		return []string{acl.UnknownRoles}, nil
	}
	roles := texts(value)
	if list, isList := value.([]any); value != nil && (isList && len(roles) != len(list) || !isList && roles == nil) {
		return nil, refuse("the token's claim %q is not a string or a list of strings (oidc-roles-claim)", r.RolesClaim)
	}
	roles = nil
	for _, role := range claims.values(r.RolesClaim) {
		switch {
		case r.reserves(role):
			return nil, refuse("only roles of oidc-service-issuer begin with %s", r.Reserved)
		case role != "" && acl.CheckRole(r.Prefix+role) == nil:
			roles = append(roles, r.Prefix+role)
		case strings.ContainsFunc(role, func(r rune) bool { return r > '~' }): // a rule may have another spelling that looks the same
			roles = append(roles, acl.UnknownRoles)
		}
	}
	return sortRoles(roles)
}

func sortRoles(roles []string) ([]string, error) {
	slices.Sort(roles)
	roles = slices.Compact(roles)
	if len(strings.Join(roles, " ")) >= maxRoleBytes {
		return nil, refuse("the token's %d roles exceed %s", len(roles), units.FormatSize(maxRoleBytes))
	}
	return roles, nil
}

// isIDToken goes by the claims that the standard, Keycloak and Cognito put only in ID tokens.
func (o object) isIDToken() bool {
	return o["at_hash"] != nil || o.text("typ") == "ID" || o.text("token_use") == "id"
}

// isPersonal reports whether an access token shows that a person has logged in. No standard claim
// says so: services also get auth_time from Cognito, and the scope openid from Keycloak.
func (o object) isPersonal() bool {
	keycloakService := o["clientHost"] != nil || strings.HasPrefix(o.text("preferred_username"), "service-account-")
	if keycloakService || o["client_id"] != nil && o.text("client_id") == o.text("sub") {
		return false
	}
	return o["sid"] != nil || // Keycloak and others
		o["oid"] != nil && o["scp"] != nil || // Entra ID
		o["cid"] != nil && o["uid"] != nil || // Okta
		o["token_use"] != nil && o["username"] != nil // Cognito
}

// values returns the strings of a claim. Scopes are separated by spaces.
func (o object) values(path string) []string {
	all := texts(o.find(path))
	if path == "scope" || path == "scp" {
		return strings.Fields(strings.Join(all, " "))
	}
	return all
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
