//go:build !linux

package suite

import (
	"context"
	"errors"
	"io"

	"github.com/teralog/teralog/bench/internal/loadgen"
)

var RunLimits, RunProbe, RunSuite, RunPlan = linuxOnly, linuxOnly, linuxOnly, linuxOnly

func linuxOnly(context.Context, []string, loadgen.Start, io.Reader, io.Writer, io.Writer) error {
	return errors.New("this benchmark requires Linux")
}
