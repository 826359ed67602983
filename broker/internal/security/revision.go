package security

import (
	"weak"

	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/ownership"
)

// A Revision identifies what Allows decides by. Equal values give a caller equal decisions.
type Revision struct {
	policy weak.Pointer[acl.Policy]
	owners ownership.Revision
}

// Revision returns the current one. It keeps no policy in memory.
func (s *Service) Revision() Revision {
	g := s.guard.Load()
	return Revision{weak.Make(g.policy), g.owners.Revision()}
}
