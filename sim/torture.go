package sim

import (
	"context"
	"io"

	"github.com/teralog/teralog/sim/internal/torture"
)

// Kill is the command `teralog sim kill`.
func Kill(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return torture.Kill(ctx, args, in, out, notes)
}

// Torture is the command `teralog sim torture`.
func Torture(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return torture.Run(ctx, args, in, out, notes)
}
