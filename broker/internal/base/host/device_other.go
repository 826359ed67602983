//go:build !linux

package host

func device(string) (major, minor uint32, ok bool) { return 0, 0, false }
