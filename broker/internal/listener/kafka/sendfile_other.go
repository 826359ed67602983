//go:build !linux

package kafka

import "net"

// A fileSender exists on Linux only; elsewhere records are copied.
type fileSender struct{}

func newFileSender(net.Conn) *fileSender                      { return nil }
func (*fileSender) cork(bool)                                 {}
func (*fileSender) send(uintptr, int64, int64) (int64, error) { return 0, nil }
