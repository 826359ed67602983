package clusterfile

import (
	"errors"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

var resourceTypes = map[string]wire.ResourceType{
	"topic": wire.ResourceTopic, "group": wire.ResourceGroup, "transactional-id": wire.ResourceTxnID, "cluster": wire.ResourceCluster,
}

// aclEntry returns a rule as allow = OPERATION TYPE [NAME] [from HOST].
func aclEntry(a wire.ACL) entry {
	e := entry{key: "allow", words: []string{a.Op.String(), a.Type.String()}}
	if a.Deny {
		e.key = "deny"
	}
	if a.Prefixed {
		a.Name += wire.Wildcard
	}
	if a.Type != wire.ResourceCluster {
		e.words = append(e.words, a.Name)
	}
	if a.Host != wire.Wildcard {
		e.words = append(e.words, "from", a.Host)
	}
	return e
}

func exportACLs(image *coord.Image) (all []*section) {
	for _, a := range acl.All(image) {
		s := lastOrNew(&all, "acl", a.Principal)
		s.entries = append(s.entries, aclEntry(a))
	}
	return all
}

// lastOrNew returns the last section if it has these names, and otherwise appends one.
func lastOrNew(all *[]*section, kind string, names ...string) *section {
	if len(*all) == 0 || !slices.Equal((*all)[len(*all)-1].names, names) {
		*all = append(*all, &section{kind: kind, names: names})
	}
	return (*all)[len(*all)-1]
}

var errACLForm = errors.New("expected a rule such as `allow = read,write topic orders` or `deny = alter cluster from 10.0.0.0/8`")

// parseACLs returns a canonical rule for each operation of an entry.
func parseACLs(principal string, e entry) (all []wire.ACL, err error) {
	if len(e.words) == 1 { // the whole rule is quoted
		e.words, _, _ = split(e.words[0], noStop)
	}
	at := slices.IndexFunc(e.words, func(w string) bool { return resourceTypes[strings.ToLower(w)] != 0 })
	if at < 1 || e.key != "allow" && e.key != "deny" {
		return nil, errACLForm
	}
	a, rest := wire.ACL{Principal: principal, Deny: e.key == "deny", Type: resourceTypes[strings.ToLower(e.words[at])]}, e.words[at+1:]
	if a.Type != wire.ResourceCluster && len(rest) > 0 {
		if a.Name, rest = rest[0], rest[1:]; a.Name != wire.Wildcard {
			a.Name, a.Prefixed = strings.CutSuffix(a.Name, wire.Wildcard)
		}
	}
	if len(rest) == 2 && strings.EqualFold(rest[0], "from") && rest[1] != "" {
		a.Host = rest[1]
	} else if len(rest) > 0 {
		return nil, errACLForm
	}
	for op := range strings.SplitSeq(strings.Join(e.words[:at], " "), ",") {
		if a.Op, err = wire.ParseOp(op); err == nil {
			a, err = acl.Canonical(a)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}

func planACLs(p *planner, s *section) {
	principal, listed := s.names[0], map[wire.ACL]bool{}
	record := func(list *[]wire.ACL, a wire.ACL, line int, action string) {
		e := aclEntry(a)
		*list, p.aclChanges = append(*list, a), append(p.aclChanges, s.change(line, action, "%s %s", e.key, join(e.words)))
	}
	if strings.HasPrefix(principal, "User:") && len(s.entries) > 0 {
		p.note(s.line, errors.New("write the user's name without the User: prefix"))
	}
	for _, e := range s.entries {
		rules, err := parseACLs(principal, e)
		p.note(e.line, err)
		for _, a := range rules {
			if _, exists := p.image.Get(acl.Table, acl.Key(a)); !exists && !listed[a] {
				record(&p.acls.Add, a, e.line, "create")
			}
			listed[a] = true
		}
	}
	for _, a := range acl.Of(p.image, principal) {
		if a.Principal == principal && !listed[a] && p.removes() {
			record(&p.acls.Remove, a, s.line, "delete")
		}
		listed[a] = true // Of repeats the rules of *
	}
}
