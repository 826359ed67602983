package security

import (
	"cmp"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/wire"
)

// auditedCopies caches which topics of one image hold records of audited topics.
type auditedCopies struct {
	image   *coord.Image
	byRules [dataplane.AllAuditRules + 1]int // the number of topics
	topics  syncmap.Map                      // inheritedAudit by wire.TopicID
}

// next returns an empty cache for image. c may be nil.
func (c *auditedCopies) next(image *coord.Image) *auditedCopies {
	c = cmp.Or(c, new(auditedCopies))
	next := &auditedCopies{image: image, byRules: c.byRules}
	for before, after := range image.TopicChanges(c.image) {
		if before != nil {
			next.byRules[dataplane.AuditRulesOf(before)]--
		}
		if after != nil {
			next.byRules[dataplane.AuditRulesOf(after)]++
		}
	}
	return next
}

// strictest combines the audit settings of all topics.
func (c *auditedCopies) strictest() (all dataplane.AuditRules) {
	for rules, topics := range c.byRules {
		if topics > 0 {
			all |= dataplane.AuditRules(rules)
		}
	}
	return all
}

type inheritedAudit struct {
	rules   dataplane.AuditRules
	origins string
}

// InheritedAudit returns the combined audit settings of the topics whose records a retry,
// dead-letter or delay topic holds, and the names of those that are audited.
func (s *Service) InheritedAudit(id wire.TopicID) (rules dataplane.AuditRules, origins string) {
	// Update runs after an image is in use, so it would miss the first access to a new copy.
	image, copies := s.Image(), s.auditedCopies.Load()
	if copies == nil || copies.image != image {
		copies = copies.next(image)
		s.auditedCopies.Store(copies)
	}
	strictest := copies.strictest()
	if strictest == 0 {
		return 0, ""
	}
	cached, ok := copies.topics.Load(id)
	if !ok {
		cached = s.findInheritedAudit(image, id, strictest)
		copies.topics.Store(id, cached)
	}
	found := cached.(inheritedAudit)
	return found.rules, found.origins
}

func (s *Service) findInheritedAudit(image *coord.Image, id wire.TopicID, strictest dataplane.AuditRules) inheritedAudit {
	t := image.TopicByID(id)
	if t == nil || !dataplane.MayHoldCopies(t) {
		return inheritedAudit{}
	}
	var rules dataplane.AuditRules
	origins := s.OwnersIn(image).Origins(t.Name)
	if n := len(origins) - 1; n > 0 && origins[n] == wire.Wildcard && !s.Enforced {
		origins = origins[:n] // without logins no broker confirms that the known ones are all
	}
	origins = slices.DeleteFunc(origins, func(name string) bool {
		var own dataplane.AuditRules
		if name == wire.Wildcard { // it may hold the records of any topic
			own = strictest
		} else if origin := image.AnyTopic(name); origin != nil {
			own = dataplane.AuditRulesOf(origin)
		}
		rules |= own
		return own == 0
	})
	return inheritedAudit{rules, strings.Join(origins, " ")}
}
