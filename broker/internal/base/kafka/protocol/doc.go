// Package protocol encodes and decodes Kafka's requests and responses.
//
// Each message is one struct for all its versions. Fields are in wire order,
// and a tag says what their type does not:
//
//	v:"3+", v:"2-4"   the versions that have the field; without it, all
//	absent:"-1"       the decoded value in other versions; without it, zero
//	null:"zero"       an empty string, nil slice or zero struct is encoded as null
//	tag:"0"           a tagged field, left out while it has its absent value
//
// Null decodes to the zero value, and an empty array to an empty slice that is
// not nil. Where a null string differs from an empty one, the field is a
// *string. Tagged fields are declared in ascending order; unknown ones are skipped.
//
// A change to Produce or Fetch must also be made in records_codec.go.
package protocol
