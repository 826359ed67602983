//go:build !linux

package transport

import "github.com/teralog/teralog/wire"

// sendFile is not offered by this system: every range is copied.
func (s *Socket) sendFile(*wire.FileRange, int64, int, bool) (sent int, ok, wait bool, err error) {
	return 0, false, false, nil
}

// Cork does nothing on this system.
func (s *Socket) Cork(bool) {}
