package access

import (
	"cmp"
	"slices"
	"sort"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/wire"
)

// An aclScope is the part of this cluster that a source's allowances may open.
type aclScope struct {
	meta.Record
	logins        host.Logins
	mirrored, own []string          // topics, sorted
	added         map[wire.ACL]bool // by the mirror, earlier
}

func newACLScope(r *upstream.Instance, selected []wire.TopicMeta) aclScope {
	s, image := aclScope{Record: r.Record, logins: r.Logins, added: map[wire.ACL]bool{}}, r.Image()
	for t := range image.AllTopics() {
		if _, linked := meta.LinkOf(image, r.Name, t.Name); linked {
			s.mirrored = append(s.mirrored, t.Name)
		} else if !t.Internal() {
			s.own = append(s.own, t.Name)
		}
	}
	for _, t := range selected {
		if image.Topic(t.Name) == nil {
			s.mirrored = append(s.mirrored, t.Name)
		}
	}
	slices.Sort(s.mirrored)
	slices.Sort(s.own)
	for _, a := range addedACLs(image, r.Name) {
		s.added[a] = true
	}
	return s
}

// narrow returns the rules that stand for a within the scope. A denial stays whole, since
// a narrower one could let through what the source refuses.
func (s aclScope) narrow(a wire.ACL) (all []wire.ACL) {
	switch {
	case a.Deny || a.Type != wire.ResourceTopic && a.Type != wire.ResourceGroup:
		return []wire.ACL{a}
	case a.Type == wire.ResourceGroup:
		return intersect(a, s.Groups, s.MatchesGroup)
	}
	// A rule that is in force stays, or a client would lose the topics that it creates here.
	all = slices.DeleteFunc(intersect(a, s.Topics, s.MatchesTopic), func(b wire.ACL) bool { return !s.added[b] && s.coversOwn(b) })
	broad := all
	for _, name := range coveredBy(a, s.mirrored) {
		if !slices.ContainsFunc(broad, func(b wire.ACL) bool { return covers(b, name) }) {
			all = append(all, withName(a, name, false))
		}
	}
	return all
}

func (s aclScope) coversOwn(a wire.ACL) bool {
	return a.Type == wire.ResourceTopic && len(coveredBy(a, s.own)) > 0
}

// coveredBy returns those of the sorted names that a covers.
func coveredBy(a wire.ACL, names []string) []string {
	if a.Name == wire.Wildcard {
		return names
	}
	from, _ := slices.BinarySearch(names, a.Name)
	names = names[from:]
	return names[:sort.Search(len(names), func(i int) bool { return !covers(a, names[i]) })]
}

func (s aclScope) mirrors(topic string) bool {
	_, found := slices.BinarySearch(s.mirrored, topic)
	return found
}

// intersect limits a to the patterns. A rule can only have a prefix, so for one that does,
// a pattern counts up to its first wildcard.
func intersect(a wire.ACL, patterns []string, matches func(string) bool) (all []wire.ACL) {
	if !a.Prefixed && a.Name != wire.Wildcard {
		if matches(a.Name) {
			return []wire.ACL{a}
		}
		return nil
	}
	for _, pattern := range patterns {
		b := withName(a, pattern, false)
		if i := strings.IndexAny(pattern, `*?[\`); i >= 0 {
			b = withName(a, cmp.Or(pattern[:i], wire.Wildcard), i > 0)
		}
		if (b.Prefixed || b.Name == wire.Wildcard) && covers(b, a.Name) {
			return []wire.ACL{a}
		} else if _, err := acl.Canonical(b); err == nil && covers(a, b.Name) {
			all = append(all, b)
		}
	}
	return all
}

func covers(a wire.ACL, name string) bool {
	return a.Name == name || a.Name == wire.Wildcard || a.Prefixed && strings.HasPrefix(name, a.Name)
}

func withName(a wire.ACL, name string, prefixed bool) wire.ACL {
	a.Name, a.Prefixed = name, prefixed
	return a
}
