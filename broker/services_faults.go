package broker

import (
	"context"
	"errors"
	"io"
	"strings"

	"github.com/teralog/teralog/broker/internal/ops/inject"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/internal/cli/exitcode"
)

func init() {
	fault.Enable = func(env any, h fault.Host) { env.(*Env).faults = h }
}

// ServeDev is the command `teralog dev broker DIR [flags]`, which `teralog dev` runs for each
// of its brokers. Unlike Serve, it lets clients inject faults, such as killing the process.
func ServeDev(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	if len(args) == 0 || strings.HasPrefix(args[0], "-") {
		return exitcode.With(exitcode.Usage, errors.New("`teralog dev` runs this command for its brokers; to run one yourself, use `teralog serve`"))
	}
	return serveCommand(ctx, args[1:], fault.DevHost(args[0]), out, notes)
}

// faultService exists only in the brokers of `teralog dev` and sim/teralogtest.
func (b *Broker) faultService() (service, error) {
	if b.env.faults == nil {
		return service{}, nil
	}
	b.faults = inject.New(b.env.faults, b.node, b.admission)
	return service{changed: b.faults.Changed, health: b.faults.Health, drain: b.faults.Close}, nil
}
