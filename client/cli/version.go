package cli

import (
	"context"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/teralog/teralog/wire"
)

// Version is the command `teralog version`.
func Version(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog version [-o json]\n", out)
	revision := "unknown revision"
	if b, ok := debug.ReadBuildInfo(); ok {
		for _, s := range b.Settings {
			if s.Key == "vcs.revision" {
				revision = s.Value
			}
		}
	}
	return f.runLocal(ctx, args, 0, 0, func([]string) error {
		v := map[string]string{"version": wire.Software, "revision": revision, "go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH}
		return f.report(v, "teralog %s (%s, %s, %s/%s)", wire.Software, revision, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	})
}
