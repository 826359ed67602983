// Package brokerapi declares the messages of the native protocol that users do not need, and
// that package wire therefore does not export. See internal/api/wiregen for how to add one.
//
// The JSON tags give the form in which some of them travel below feature.PeerMessages.
// A new message has none.
package brokerapi
