package broker

import (
	"context"
	"io"

	"github.com/teralog/teralog/broker/internal/cluster/raftbench"
)

// RaftLoad is the command `teralog bench raft`.
func RaftLoad(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return raftbench.Run(ctx, args, in, out, notes)
}
