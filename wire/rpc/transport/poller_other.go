//go:build !linux

package transport

import "errors"

// Only Linux has a poller.
type poller struct{}

func newPoller() (*poller, error)             { return nil, errors.ErrUnsupported }
func (*poller) add(*Socket, int32) error      { return errors.ErrUnsupported }
func (*poller) remove(*Socket)                {}
func (*poller) wait([]int32) ([]int32, error) { return nil, errors.ErrUnsupported }
func (*poller) close()                        {}
