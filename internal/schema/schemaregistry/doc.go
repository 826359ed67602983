// Package schemaregistry shows keys and values as JSON, with the schemas of a registry that has
// Confluent's API. The command line and the console use it; no write or read of a client does.
//
// A serializer frames its bytes like this:
//
//	| 0 | schema id, u32 big-endian | Protobuf only: message indexes | data |
//
// A Decoder asks the Registry, which is a cache. A missing entry starts a fetch, which makes the
// requests. The faults of each Subject are counted in an account of its own.
//
// The package only reads from the registry, and contacts no other address. A failure never
// costs more than the decoding: the caller gets the reason, and shows the stored bytes.
package schemaregistry
