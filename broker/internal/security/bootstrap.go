package security

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// CreateSecret stores the cluster's login secret, unless it has one. It blocks, and
// belongs to the broker's start.
func CreateSecret(n *node.Node, secret wire.UUID) error {
	op := coord.Op{Table: auth.SecretTable, Key: auth.SecretKey, Value: secret[:], Expect: coord.Absent}
	return createOnce(n, op.Table, op.Key, coord.Put{Ops: []coord.Op{op}})
}

// CreateAdmin is like CreateSecret for the first superuser.
func (s *Service) CreateAdmin(n *node.Node, verifiers []wire.Verifier) error {
	req := &wire.AlterUserRequest{User: wire.User{Name: auth.Admin, Superuser: true}, Verifiers: verifiers}
	return createOnce(n, auth.UserTable, auth.Admin, s.UserCommand(nil, n.Image(), req))
}

// createOnce submits cmd unless the key exists. Another broker may win the race.
func createOnce(n *node.Node, table, key string, cmd coord.Command) error {
	if _, ok := n.Image().Get(table, key); ok {
		return nil
	}
	return n.Retry("the controller", func(done func(error)) {
		n.Coord().Submit(cmd, func(_ coord.Result, err error) {
			if errors.Is(err, wire.CodeConflict) {
				n.Barrier(done)
			} else {
				done(err)
			}
		})
	})
}
