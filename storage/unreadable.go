package storage

import (
	"fmt"

	"github.com/teralog/teralog/wire"
)

// opened records the outcome of opening the file of a sealed segment, and returns
// err as readers are to see it. Unlike damage, the failure may be cured from
// outside, so it is forgotten at the next success.
func (s *segment) opened(err error) error {
	if err == nil {
		s.unreadable.Store(nil)
		return nil
	}
	if noDescriptors(err) {
		return noRoom(err)
	}
	failure := fmt.Errorf("%w: the segment at offset %d cannot be read: %w", wire.CodeStorageError, s.base, err)
	s.unreadable.Store(&failure)
	s.home.unreadable.Store(true)
	s.home.damage.trouble.report()
	return failure
}

// Unreadable returns why a segment could not be opened at the last attempt, or
// nil. It does not call the disk.
func (v *View) Unreadable() error {
	if !v.home.unreadable.Load() {
		return nil
	}
	for _, s := range v.sealed {
		if err := s.unreadable.Load(); err != nil {
			return *err
		}
	}
	return nil
}

// RetryUnreadable tries to open those segments again and returns Unreadable.
func (v *View) RetryUnreadable() error {
	for _, s := range v.sealed {
		if s.unreadable.Load() == nil {
			continue
		}
		if _, err := v.home.files.take(s); err == nil {
			s.done()
		}
	}
	return v.Unreadable()
}

// OnTrouble has f called whenever a read meets damage, a segment that cannot be opened or a bad key
// index, since none of those makes a new View. f must not block. Call it before the log is shared.
func (l *Log) OnTrouble(f func()) { l.home.damage.trouble = f }

type troubleFunc func()

func (f troubleFunc) report() {
	if f != nil {
		f()
	}
}
