//go:build !linux

package mem

// LockProgram does nothing here.
func LockProgram() error { return nil }
