package suite_test

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/teralog/teralog/bench"
	"github.com/teralog/teralog/broker"
)

// TestMain lets the test binary act as teralog for the child processes that
// the suite starts. Without it, each child would run these tests again.
func TestMain(m *testing.M) {
	var err error
	switch {
	case len(os.Args) > 2 && os.Args[1] == "bench":
		err = bench.Run(context.Background(), os.Args[2:], bench.StartChild, os.Stdin, os.Stdout, os.Stderr)
	case len(os.Args) > 2 && os.Args[1] == "serve":
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		err = broker.Serve(ctx, append(os.Args[2:], "--reserve", "0"), nil, os.Stdout, os.Stderr)
		stop()
	default:
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
