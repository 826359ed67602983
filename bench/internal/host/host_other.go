//go:build !linux

package host

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"
)

var errLinuxOnly = fmt.Errorf("this measurement requires Linux: %w", errors.ErrUnsupported)

func CPUTime(int) (time.Duration, error) { return 0, errLinuxOnly }
func Suspend(int) error                  { return errLinuxOnly }
func Sleep(d time.Duration)              { time.Sleep(d) }
func MaxOpenFiles() (int64, error)       { return 0, errLinuxOnly }
func Kernel() string                     { return runtime.GOOS }

func PeakMemory() int64                                { return 0 }
func Sync()                                            {}
func EvictFile(string, int64) (int64, error)           { return 0, errLinuxOnly }
func ResidentTail(string, int64) (int64, int64, error) { return 0, 0, errLinuxOnly }

func Separate(startServer func()) bool {
	startServer()
	return false
}

func Rejoin() {}

func WarmMemory(context.Context, int64) (release func(), err error) { return func() {}, nil }
