// Package keymap maps record keys to their latest position in a fixed amount of
// memory. It stores 96-bit hashes instead of keys. The hash seeds are random,
// so producers cannot choose keys that collide.
package keymap
