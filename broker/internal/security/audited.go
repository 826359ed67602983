package security

import (
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// auditedCopies lists the topics of one image that hold records of audited topics. It is immutable.
type auditedCopies struct {
	image  *coord.Image
	topics map[wire.TopicID]inheritedAudit
}

type inheritedAudit struct {
	mode    coord.AuditMode
	origins string
}

// InheritedAudit returns the combined audit settings of the topics whose records a retry,
// dead-letter or delay topic holds, and the names of those that are audited.
func (s *Service) InheritedAudit(id wire.TopicID) (mode coord.AuditMode, origins string) {
	// Update runs after an image is in use, so it would miss the first access to a new copy.
	image, copies := s.Image(), s.auditedCopies.Load()
	if copies == nil || copies.image != image {
		copies = s.findAuditedCopies(image)
		s.auditedCopies.Store(copies)
	}
	found := copies.topics[id]
	return found.mode, found.origins
}

func (s *Service) findAuditedCopies(image *coord.Image) *auditedCopies {
	copies := &auditedCopies{image, map[wire.TopicID]inheritedAudit{}}
	var strictest coord.AuditMode
	for t := range image.AllTopics() {
		strictest |= t.Config.Audit
	}
	if strictest == 0 {
		return copies
	}
	owners := s.ownersIn(image)
	for t := range image.AllTopics() {
		if !dataplane.MayHoldCopies(t) {
			continue
		}
		var mode coord.AuditMode
		origins := owners.Origins(t.Name)
		if n := len(origins) - 1; n > 0 && origins[n] == wire.Wildcard && !s.Enforced {
			origins = origins[:n] // without logins no broker confirms that the known ones are all
		}
		origins = slices.DeleteFunc(origins, func(name string) bool {
			var own coord.AuditMode
			if name == wire.Wildcard { // it may hold the records of any topic
				own = strictest
			} else if origin := image.AnyTopic(name); origin != nil {
				own = origin.Config.Audit
			}
			mode |= own
			return own == 0
		})
		copies.topics[t.ID] = inheritedAudit{mode, strings.Join(origins, " ")}
	}
	return copies
}
