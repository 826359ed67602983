package ownership

import (
	"cmp"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// maxChain bounds the handlers that consume each other's dead letters, which may form a cycle.
const maxChain = 2

// Decide is p.Decide, extended to the resources that a group owns and to copies of a
// topic's records. A derived allowance names the rule on the group, and an inherited denial
// that on the origin. x may be nil.
func (x *Index) Decide(p *acl.Policy, q acl.Request) acl.Decision {
	d := x.decide(p, q, maxChain)
	if x != nil && q.Type == wire.ResourceTopic && d.Allowed() {
		d.Rule = cmp.Or(x.inheritedDenial(p, q), d.Rule)
	}
	return d
}

func (x *Index) decide(p *acl.Policy, q acl.Request, chain int) acl.Decision {
	d := p.Decide(q)
	if d.Rule != nil || x == nil || chain == 0 {
		return d
	}
	o, deadLetters := x.ownerOf(q.Name), wire.IsDeadLetterTopic(q.Name)
	switch {
	case o != nil && (q.Type == wire.ResourceTopic || deadLetters): // a redrive's group and id have the topic's name
		// A member may add letters without being able to read those of other sources.
		adds := q.Type == wire.ResourceTopic && deadLetters && (q.Op == wire.OpWrite || q.Op == wire.OpDescribe)
		if deadLetters && !adds {
			o = x.withRemoteSources(o, q.Name)
		}
		return x.derive(p, q, o, !adds, chain)
	case q.Type == wire.ResourceTxnID:
		for _, o := range x.txnIDs.to(handlertopic.PrefixOf(q.Name)) {
			if d = x.derive(p, q, o, false, chain); d.Allowed() {
				break
			}
		}
	}
	return d
}

// RemoteSource returns the origin by which a mirror notes a source of dead letters that it does not copy.
// That is the retry topic through which they came, since a header or an indirect origin can name any topic.
func RemoteSource(deadLetters, source string) string {
	return wire.RetryTopic(strings.TrimPrefix(deadLetters, deadLetterPrefix), source)
}

// UnlistedSources returns the origins that a mirror needs for those sources of a dead-letter
// topic that its own list of retry topics cannot show. visible says which topics that list has.
func (x *Index) UnlistedSources(topic string, visible func(name string) bool) (origins []string) {
	if !wire.IsDeadLetterTopic(topic) || x.ownerOf(topic) == nil {
		return nil
	}
	for _, source := range x.withRemoteSources(x.ownerOf(topic), topic).sources {
		if retries := RemoteSource(topic, source); x.image.Topic(retries) == nil || !visible(retries) {
			origins = append(origins, source, retries)
		}
	}
	return origins
}

// withRemoteSources adds those of RemoteSource to o. A mirror copies all of a group's letters, even if it covers only some of its topics.
func (x *Index) withRemoteSources(o *owner, deadLetters string) *owner {
	origins := x.direct.keys(deadLetters)
	if !slices.ContainsFunc(origins, wire.IsRetryTopic) {
		return o
	}
	sources := slices.Clone(o.sources)
	for _, origin := range origins {
		if slices.Contains(origins, RemoteSource(deadLetters, origin)) {
			sources = append(sources, origin)
		}
	}
	return &owner{o.group, sources, o.recorded}
}

// derive decides q by the rights on o's group and, with sources, on each of its topics.
func (x *Index) derive(p *acl.Policy, q acl.Request, o *owner, sources bool, chain int) acl.Decision {
	onGroup, onSource := wire.OpRead, wire.OpRead
	switch {
	case !o.recorded:
		return acl.Decision{}
	case q.Op == wire.OpDescribe:
		onGroup, onSource = q.Op, q.Op
	case q.Op == wire.OpDelete && q.Type == wire.ResourceGroup:
		onGroup = q.Op
	case q.Op != wire.OpRead && q.Op != wire.OpWrite && q.Op != wire.OpDelete: // handlers trim
		return acl.Decision{}
	}
	q.Op, q.Type, q.Name = onGroup, wire.ResourceGroup, o.group
	d := p.Decide(q)
	for i := 0; sources && d.Allowed() && i < len(o.sources); i++ {
		q.Op, q.Type, q.Name = onSource, wire.ResourceTopic, o.sources[i]
		if source := x.decide(p, q, chain-1); !source.Allowed() {
			return source
		}
	}
	return d
}

// Roles returns the known roles of an ACL's principal, as for acl.Request.
type Roles func(principal string) []string

// An Overreach is a rule on a prefix of generated names that also matches a resource of
// a group that its principal may not read.
type Overreach struct {
	Rule            wire.ACL
	Resource, Group string
}

// Overreaches returns one example for each such rule. A rule on all retry or all
// dead-letter resources is taken to be meant.
func (x *Index) Overreaches(acls []wire.ACL, roles Roles) (found []Overreach) {
	var readers []wire.ACL // from any host
	for _, a := range acls {
		if a.Type == wire.ResourceGroup && (!a.Deny || a.Host == wire.Wildcard) {
			a.Host = wire.Wildcard
			readers = append(readers, a)
		}
	}
	policy := acl.NewPolicy(readers)
	for _, a := range acls {
		generated := wire.IsDeadLetterTopic(a.Name) || wire.IsRetryTopic(a.Name) && a.Type == wire.ResourceTopic
		if a.Deny || !a.Prefixed || !generated || a.Name == retryPrefix || a.Name == deadLetterPrefix {
			continue
		}
		for _, name := range x.withPrefix(a.Name) {
			o := x.ownerOf(name)
			if o == nil || !o.recorded && hashed.MatchString(o.group) { // its real name is unknown
				continue
			}
			q := acl.Request{Principal: a.Principal, Roles: roles(a.Principal), Op: wire.OpRead, Type: wire.ResourceGroup, Name: o.group}
			if !policy.Decide(q).Allowed() {
				found = append(found, Overreach{a, name, o.group})
				break
			}
		}
	}
	return found
}
