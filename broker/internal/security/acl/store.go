package acl

import (
	"cmp"
	"net/netip"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Table is the metadata table of ACLs. Each is a key with an empty value.
const Table = "acls"

const maxName = 255

func invalid(format string, args ...any) error {
	return wire.Errorf(wire.CodeInvalidRequest, format, args...)
}

// Canonical validates a and returns the form in which it is stored.
func Canonical(a wire.ACL) (wire.ACL, error) {
	if err := wire.CheckPrincipal(a.Principal); err != nil && a.Principal != wire.Wildcard {
		return a, err
	}
	host := CanonicalHost(cmp.Or(a.Host, wire.Wildcard))
	if host == "" {
		return a, invalid("host %.80q is not an IP address, a network such as 10.0.0.0/8, or *", a.Host)
	}
	a.Host = host
	return a, checkResource(a)
}

// CheckRole returns INVALID_NAME unless an ACL can name a role. name has no wire.RolePrefix.
func CheckRole(name string) error {
	if name == "" || name[0] == ' ' || wire.CheckPrincipal(wire.RolePrefix+name) != nil || strings.ContainsFunc(name, isDuplicate) {
		return wire.Errorf(wire.CodeInvalidName, "%.80q is not a role name: use 1 to %d bytes of visible UTF-8 with composed accents (NFC), "+
			"without *, outer spaces or words of mixed alphabets",
			name, wire.MaxPrincipal-len(wire.RolePrefix))
	}
	return nil
}

// CanonicalHost returns the form in which a host is stored, or "" if it is invalid.
func CanonicalHost(host string) string {
	switch network := parseHost(host); {
	case host == wire.Wildcard:
		return host
	case !network.IsValid():
		return ""
	case network.IsSingleIP():
		return network.Addr().String()
	default:
		return network.String()
	}
}

func checkResource(a wire.ACL) error {
	switch {
	case a.Op.String() == "" || a.Type.String() == "":
		return invalid("unknown operation %d or resource type %d", a.Op, a.Type)
	case a.Type == wire.ResourceCluster:
		if a.Name != "" || a.Prefixed {
			return invalid("the cluster has no name or prefix")
		}
	case a.Name == wire.Wildcard && !a.Prefixed:
	case strings.Contains(a.Name, wire.Wildcard):
		return invalid("%.80q: * matches only as the whole name; use a prefix rule instead", a.Name)
	case a.Name == "" || len(a.Name) > maxName || !utf8.ValidString(a.Name) || strings.ContainsFunc(a.Name, unicode.IsControl),
		a.Type == wire.ResourceTopic && !wire.ValidName(a.Name):
		return wire.Errorf(wire.CodeInvalidName, "%.80q is not a %v name or prefix", a.Name, a.Type)
	}
	return nil
}

// parseHost returns the zero Prefix unless s is an address or a network.
func parseHost(s string) netip.Prefix {
	if ip, err := netip.ParseAddr(s); err == nil {
		return netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen())
	}
	network, _ := netip.ParsePrefix(s)
	if network.Addr().Is4In6() {
		network = netip.PrefixFrom(network.Addr().Unmap(), network.Bits()-96)
	}
	return network.Masked()
}

// Key returns the key of a canonical ACL:
//
//	| principal | 0 | name | 0 | host | 0 | type u8 | op u8 | prefixed u8 | deny u8 |
func Key(a wire.ACL) string {
	flags := wire.AppendBool(wire.AppendBool([]byte{byte(a.Type), byte(a.Op)}, a.Prefixed), a.Deny)
	return strings.Join([]string{a.Principal, a.Name, a.Host, string(flags)}, "\x00")
}

// FromKey is the inverse of Key.
func FromKey(key string) wire.ACL {
	parts := strings.SplitN(key, "\x00", 4)
	flags := parts[3]
	return wire.ACL{Principal: parts[0], Name: parts[1], Host: parts[2], Type: wire.ResourceType(flags[0]), Op: wire.Op(flags[1]), Prefixed: flags[2] == 1, Deny: flags[3] == 1}
}

// All returns every ACL, ordered by principal.
func All(image *coord.Image) []wire.ACL { return load(nil, image, "") }

// Of returns the ACLs that apply to a principal with some roles.
func Of(image *coord.Image, principal string, roles ...string) (all []wire.ACL) {
	for name := range (&Request{Principal: principal, Roles: roles}).principals {
		if name == unknownRoles {
			all = load(all, image, wire.RolePrefix)
		}
		all = load(all, image, name+"\x00")
	}
	return all
}

func load(dst []wire.ACL, image *coord.Image, prefix string) []wire.ACL {
	for item := range image.Items(Table, prefix) {
		dst = append(dst, FromKey(item.Key))
	}
	return dst
}
