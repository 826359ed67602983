// Package protobuf decodes Protobuf data as JSON, given the .proto text or the
// serialized FileDescriptorProtos that a schema registry returns.
//
// The output is compact ProtoJSON with fields in number order. The well-known
// types and those of google.type need no descriptors. These cases differ from ProtoJSON:
//
//   - confluent.type.Decimal and google.type.Decimal, Date and TimeOfDay are
//     strings, such as "-12.30", "2026-01-31" and "10:00:00".
//   - A value that has no string form, such as a Timestamp out of range or a
//     Date without a year, is an object of its fields.
//   - A value whose type has no descriptor is {"@type":NAME,"value":VALUE}, where
//     VALUE is a base64 string, or a number if it is a varint. The same goes for an Any.
//
// Descriptors and data are untrusted: time and memory are near linear in their size.
package protobuf

import "fmt"

const (
	maxDepth         = 100 // levels of messages, groups and map entries, the outermost included
	maxJSONBytes     = 16 << 20
	maxDecimalDigits = 1000
	maxDecimalScale  = 1000
	maxParsedBytes   = 8 << 20 // of a file with its references

	// Estimates of memory, without names.
	messageBytes = 640 // also of an enum, or of one level of a package
	fieldBytes   = 192
	valueBytes   = 64 // of an enum
)

var (
	errDepth  = fmt.Errorf("nesting exceeds the limit of %d levels", maxDepth)
	errMemory = fmt.Errorf("the parsed schema exceeds the limit of %d MiB", maxParsedBytes>>20)
)
