package admin

import (
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// checkUpgrade checks that every broker supports a feature level. It asks the
// voters, which do not register at level 1.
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
			done(nil)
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

func olderBinary(node wire.NodeID, supported coord.Level) error {
	return wire.Errorf(wire.CodeUnsupported, "node %d supports feature level %d at most; upgrade its binary first", node, supported)
}
