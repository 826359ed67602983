// Package brokerapi declares the messages of the native protocol that users do not need, and
// that package wire therefore does not export. See internal/api/wiregen for how to add one.
package brokerapi
