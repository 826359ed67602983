//go:build !linux

package mem

// Prompt does nothing on this system.
func Prompt() error { return nil }

func yield() {}

func interrupt(bool) error { return nil }

func mayInterrupt() bool { return false }
