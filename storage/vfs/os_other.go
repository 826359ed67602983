//go:build !linux && !darwin

package vfs

import (
	"errors"
	"fmt"
	"io"
)

// Other systems can inspect log files, but cannot host a data directory.
var errPlatform = fmt.Errorf("a data directory requires Linux or macOS: %w", errors.ErrUnsupported)

func (osFS) Lock(string) (io.Closer, error)              { return nil, errPlatform }
func (osFS) Space(string) (total, free int64, err error) { return 0, 0, errPlatform }
func (osFile) Map(int64) (Mapping, error)                { return nil, errPlatform }
