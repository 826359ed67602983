package cli

import (
	"cmp"
	"context"
	"io"
	"runtime"
	"strconv"

	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/feature"
)

// Version is the command `teralog version`.
func Version(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog version [-o json]\n", out)
	return f.runLocal(ctx, args, 0, 0, func([]string) error {
		revision := cmp.Or(build.Revision(), "unknown revision")
		v := map[string]string{"version": build.Version(), "revision": revision, "go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH,
			"min_feature_level": strconv.Itoa(feature.MinLevel), "max_feature_level": strconv.Itoa(feature.MaxLevel)}
		return f.report(v, "teralog %s (%s, %s, %s/%s), feature levels %d to %d",
			build.Version(), revision, runtime.Version(), runtime.GOOS, runtime.GOARCH, feature.MinLevel, feature.MaxLevel)
	})
}
