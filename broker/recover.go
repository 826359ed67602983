package broker

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/teralog/teralog/broker/internal/cluster/recovery"
	"github.com/teralog/teralog/wire"
)

// Recover is the command `teralog cluster recover`.
func Recover(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	env, err := NewEnv(nil)
	if err != nil {
		return err
	}
	return RecoverIn(ctx, args, env, out)
}

// RecoverIn is Recover in another environment than that of NewEnv.
func RecoverIn(ctx context.Context, args []string, env Env, out io.Writer) error {
	r := recovery.Request{FS: env.FS, Boot: env.Boot, Random: env.NewID(), Now: env.Now(), Operator: fmt.Sprintf("uid %d", os.Getuid())}
	return withExitCode(recovery.Command(ctx, args, r, env.Dial, out))
}

// ErrRejoin ends New or Run when the broker learns of a recovery of the quorum. The
// next New joins the recovered cluster.
var ErrRejoin = recovery.ErrRejoin

// PeerHello returns the greeting for connections that lead to ServePeerCall.
func (b *Broker) PeerHello() wire.HelloResponse { return b.node.PeerHello() }
