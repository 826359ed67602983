// Package peer declares the messages that only the brokers of one cluster send each other, on
// the peer listener. The listeners for clients refuse them with UNSUPPORTED. What a mirror asks of
// its source is in package wire, since the mirror is a client there.
//
// Frames, encodings, API keys and the negotiation of versions are those of package wire. A released
// version of a message never changes, because brokers of two releases meet in a rolling upgrade.
// The documentation of wire/internal/wiregen says how to add a message or a version.
//
// # Clients' requests on the peer listener
//
// The peer listener also serves some requests of package wire; ops.PeerTable lists them. Code that may
// meet either kind uses NewRequest and NewResponse. These differ from their meaning for clients:
//
//   - Fetch with a Replica other than -1 also trims delay topics up to its positions.
//   - Events, Health, Purge, and the actions measure and settings of Manage concern that broker alone.
//   - Compact is the leader's request to a follower.
//   - ReadAudit returns nothing, but commits the broker's aggregated records.
//   - Backup carries the controller's orders for a job.
//   - MirrorCut has further actions, of packages job/cut and job/mirror/checkpoint.
//   - Manage has two further actions. overview returns the broker's figures for the console, and
//     relay runs a request for an HTTP caller.
//
// relay returns the whole response frame. Its body is binary:
//
//	| principal string | address string | api u16 | version u16 | request bytes |
//
// The principal of a token is followed by its roles, each after a zero byte.
package peer
