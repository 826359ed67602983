package admin

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// checkUpgrade checks that every broker supports a feature level. It also asks the
// voters, which must all be running.
func (s *Service) checkUpgrade(level coord.Level, done func(error)) {
	for _, other := range s.Node.Image().Brokers() {
		if other.Epoch != 0 && other.MaxLevel < level {
			done(olderBinary(other.Node, other.MaxLevel))
			return
		}
	}
	var ask func(voters []wire.NodeID)
	ask = func(voters []wire.NodeID) {
		if len(voters) == 0 {
			s.checkAuthWritten(level, done)
			return
		}
		node.AskLevel(s.Node.Net(), voters[0], func(supported coord.Level, err error) {
			switch {
			case err != nil:
				done(wire.Errorf(wire.CodeConflict, "every voter must be running for an upgrade: %v", err))
			case supported < level:
				done(olderBinary(voters[0], supported))
			default:
				ask(voters[1:])
			}
		})
	}
	ask(s.Node.Coord().Voters())
}

// checkAuthWritten refuses a level at which a running broker could not start again. One that
// is down is not asked: it exits at its start, and says why.
func (s *Service) checkAuthWritten(level coord.Level, done func(error)) {
	if level < feature.WrittenAuth || s.Node.Image().Level() >= feature.WrittenAuth {
		done(nil)
		return
	}
	var exposed []wire.NodeID
	take := func(resp wire.Message) error {
		for _, f := range resp.(*wire.HealthResponse).Findings {
			if f.Kind == "auth_unset" {
				exposed = append(exposed, f.Node)
			}
		}
		return nil
	}
	s.AskAll(&wire.HealthRequest{}, 0, take, func(missing []wire.NodeID) {
		image := s.Node.Image()
		missing = slices.DeleteFunc(missing, func(n wire.NodeID) bool { return image.Broker(n) != nil && image.Broker(n).Fenced })
		switch {
		case len(exposed) > 0:
			done(wire.Errorf(wire.CodeInvalidRequest, "nodes %v serve other hosts without logins, and auth is not set; "+
				"require logins, or write auth = none, and restart them first", exposed))
		case len(missing) > 0:
			done(wire.Errorf(wire.CodeConflict, "nodes %v did not say whether auth is set; try again", missing))
		default:
			done(nil)
		}
	})
}

func olderBinary(node wire.NodeID, supported coord.Level) error {
	return wire.Errorf(wire.CodeUnsupported, "node %d supports feature level %d at most; upgrade its binary first", node, supported)
}
