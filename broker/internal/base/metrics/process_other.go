//go:build !unix

package metrics

import (
	"io/fs"
	"math"
)

// MaxFiles returns NaN: this platform reports no limit on file descriptors.
func MaxFiles() float64 { return math.NaN() }

func cpuSeconds() float64 { return math.NaN() }

func deviceID(fs.FileInfo) uint64 { return 0 }
