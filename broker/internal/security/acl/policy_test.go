package acl

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// bruteForce is the definition of a decision.
func bruteForce(acls []wire.ACL, q Request) (allowed bool) {
	implied := map[wire.Op][]wire.Op{
		wire.OpDescribe:        {wire.OpRead, wire.OpWrite, wire.OpDelete, wire.OpAlter},
		wire.OpDescribeConfigs: {wire.OpAlterConfigs, wire.OpAlter},
	}
	for _, a := range acls {
		host := a.Host == "*" || a.Host == q.Host.String() || a.Host == "10.0.0.0/8" && q.Host.As4()[0] == 10
		name := a.Name == "*" || a.Name == q.Name || a.Prefixed && strings.HasPrefix(q.Name, a.Name)
		own := a.Principal == q.Principal && (a.Deny || !strings.HasPrefix(a.Principal, "role:"))
		if !host || !name || a.Type != q.Type || a.Principal != "*" && !own && !slices.Contains(q.Roles, a.Principal) {
			continue
		}
		op := a.Op == q.Op || a.Op == wire.OpAll || a.Op == wire.OpAlter && q.Op == wire.OpAlterConfigs
		if a.Deny && op {
			return false
		}
		allowed = allowed || !a.Deny && (op || slices.Contains(implied[q.Op], a.Op))
	}
	if !allowed && q.Op == wire.OpCreate && q.Type == wire.ResourceTopic {
		return bruteForce(acls, Request{q.Principal, q.Roles, q.Host, q.Op, wire.ResourceCluster, ""})
	}
	return allowed
}

func TestPolicyMatchesBruteForce(t *testing.T) {
	outcomes := map[bool]int{}
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		pick := func(s ...string) string { return s[rng.IntN(len(s))] }
		draw := func() wire.ACL {
			return wire.ACL{
				Principal: pick("al", "alice", "*", "role:a", "role:al"), Host: pick("", "", "10.0.0.1", "10.1.2.3/8"), Name: pick("", "*", "a", "ab", "abc", "b"),
				Type: wire.ResourceType(2 + rng.IntN(3)), Op: wire.Op(2 + rng.IntN(11)), Prefixed: rng.IntN(3) == 0, Deny: rng.IntN(4) == 0,
			}
		}
		var acls, stored []wire.ACL
		for range rng.IntN(200) {
			if a, err := Canonical(draw()); err == nil {
				acls, stored = append(acls, a), append(stored, FromKey(Key(a)))
			}
		}
		p := NewPolicy(stored)
		for range 100 {
			a := draw()
			roles := strings.Fields(pick("", "role:a", "role:a role:al"))
			q := Request{a.Principal, roles, netip.MustParseAddr(pick("10.0.0.1", "10.0.0.2", "192.0.2.1")), a.Op, a.Type, a.Name}
			d := p.Decide(q)
			if outcomes[d.Allowed()]++; d.Allowed() != bruteForce(acls, q) {
				t.Fatalf("seed %d: %+v: %v", seed, q, d)
			}
			if q.Type == wire.ResourceGroup && seed%10 == 0 {
				allowedOn := func(name string) bool {
					return bruteForce(acls, Request{q.Principal, q.Roles, q.Host, q.Op, q.Type, name})
				}
				if want := slices.ContainsFunc(strings.Fields("a ab abc b z az abz abcz bz"), allowedOn); p.AllowsAny(q) != want {
					t.Fatalf("seed %d: AllowsAny(%+v) is not %t", seed, q, want)
				}
			}
		}
	}
	if min(outcomes[true], outcomes[false]) < 5000 {
		t.Fatalf("one-sided outcomes: %v", outcomes)
	}
}

func TestInvalidNames(t *testing.T) {
	for _, name := range []string{"", "*", "a*", "..", "a/b", "a\x00", "оrders", strings.Repeat("a", 250)} {
		if _, err := Canonical(wire.ACL{Principal: "a", Type: wire.ResourceTopic, Name: name, Prefixed: true, Op: wire.OpRead}); err == nil {
			t.Errorf("prefix %q was accepted", name)
		}
	}
	for _, name := range []string{"", "a*", "@broker", "аdmin", " a", "a\n", "jose\u0301", "a\u200b", "a\u202eb", "a\u00a0b", "a\u3164", "jos\xe9"} {
		if _, err := Canonical(wire.ACL{Principal: name, Type: wire.ResourceCluster, Op: wire.OpAlter}); err == nil {
			t.Errorf("principal %q was accepted", name)
		}
	}
}

func TestDecisionsAllocateNothing(t *testing.T) {
	p := NewPolicy([]wire.ACL{{Principal: "role:b", Host: "*", Type: wire.ResourceTopic, Name: "t", Op: wire.OpRead}})
	q := Request{Principal: "u", Roles: []string{"role:a", "role:b"}, Op: wire.OpRead, Type: wire.ResourceTopic, Name: "t"}
	allowed := false
	if n := testing.AllocsPerRun(100, func() { allowed = p.Decide(q).Allowed() }); n != 0 || !allowed {
		t.Errorf("got %v allocations and allowed=%t, want 0 and true", n, allowed)
	}
}

func TestRolesInKafkasForm(t *testing.T) {
	a := wire.ACL{Principal: "role:ops", Host: "*", Type: wire.ResourceTopic, Name: "t", Op: wire.OpRead}
	k := ToKafka(a)
	if back, err := FromKafka(k); k.Principal != "role:ops" || back != a || err != nil {
		t.Errorf("%v became %+v and then %v, %v", a, k, back, err)
	}
	k.Principal = "User:role:ops"
	if _, err := FromKafka(k); err == nil {
		t.Error("a user's rule became a role's")
	}
}

func TestNamesOutsideASCII(t *testing.T) {
	for _, name := range []string{"josé", "Geschäftsführung", "IT-отдел", "иван@example.com", "開発チーム", "हिन्दी"} {
		if err := cmp.Or(wire.CheckPrincipal(name), CheckRole(name)); err != nil {
			t.Error(err)
		}
	}
}

// A denial of the usual spelling would miss these.
func TestOtherSpellingsAreNoRoles(t *testing.T) {
	for _, name := range []string{"\u212aim", "\u212bsa", "\u1100\u1162\u1107\u1161\u11af", "\uf900", "\u1f71", "\U0001d5badmin", "admin\u2800"} {
		if CheckRole(name) == nil {
			t.Errorf("%+q was accepted", name)
		}
	}
	for _, name := range []string{"Åsa", "개발", "IT部", "山\ufa11", "Արամ", "ομάδα"} {
		if err := CheckRole(name); err != nil {
			t.Error(err)
		}
	}
}
