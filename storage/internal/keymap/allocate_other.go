//go:build !linux

package keymap

func allocate[T Key | uint64](n int) (table []T, release func()) { return make([]T, n), func() {} }
