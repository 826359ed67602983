// Package protobuf decodes Protobuf data as JSON, given the serialized
// FileDescriptorProtos that a schema registry returns.
//
// The output is compact ProtoJSON with fields in number order. The well-known
// types need no descriptors. For readability, these cases differ from ProtoJSON:
//
//   - confluent.type.Decimal and google.type.Decimal, Date and TimeOfDay are
//     strings, such as "-12.30", "2026-01-31" and "10:00:00".
//   - A value that has no string form, such as a Timestamp out of range or a
//     Date without a year, is an object of its fields.
//   - A value whose type has no descriptor is a base64 string, or a number if
//     it is a varint. The same goes for the value of an Any.
//
// Descriptors and data are untrusted: time and memory are near linear in their size.
package protobuf

const (
	maxDepth         = 100 // levels of messages, groups and map entries, the outermost included
	maxJSONBytes     = 16 << 20
	maxDecimalDigits = 1000
	maxDecimalScale  = 1000
)
