//go:build !linux

package bench

import (
	"context"
	"errors"
	"io"
)

var benchLimits, benchProbe, benchSuite, benchPlan = linuxOnly, linuxOnly, linuxOnly, linuxOnly

func linuxOnly(context.Context, []string, Start, io.Reader, io.Writer, io.Writer) error {
	return errors.New("this benchmark requires Linux")
}
