// Wiregen writes the codecs of packages wire and peer, the table of APIs and the
// layouts of clients' requests in docs/reference/protocol.md. Run it with
//
//	go generate ./wire
//
// It parses the hand-written files and compiles none, so it works while its own
// output is stale or missing.
//
// # Declaring a request
//
// An API is two structs, with a directive in the request's doc comment:
//
//	// PingRequest asks whether a broker responds.
//	//
//	//wire:api 75 versions=0-1 memory=2
//	//wire:since 1 Verbose
//	type PingRequest struct {
//		Node    NodeID
//		Verbose bool
//	}
//
//	// PingResponse is empty.
//	type PingResponse struct{}
//
// The key, 75 here, is the next free one. versions defaults to 0-0. memory is the most
// heap that a decoded request takes per byte of its body; the default, 40, is enough
// for arrays of empty strings. After generating, freeze the new layout with
//
//	go test ./wire -run Frozen -update    # or ./wire/peer
//
// Fields are encoded in the order of their declaration. They may be integers of fixed
// width, float64, bool, string, []byte, UUID, Batch, structs of the package, and
// slices. A message inside another has the form of its version 0. If a struct has a
// method check(*Reader), its decoder calls that last, to reject invalid values.
//
// # Messages of brokers
//
// Declare a request in wire/peer if only brokers send it, to the peer listener. Both packages
// share the keys, and wire's table lists all of them, so versions are negotiated as usual.
// Such a message may also have maps, and those structs of wire that have neither a check nor
// a custom field. The manual leaves it out.
//
// # Directives
//
// Directives stand in the doc comment of a struct. They are not field tags, because a
// tag would change the underlying type of a released struct.
//
//	since N PATH...  In a message: these fields are present from version N. They follow
//	                 the unnamed fields, in the order of the directives. A path such as
//	                 Spec.ACLs or Topics[].Replicas takes a field out of its own struct,
//	                 in every message, and puts it here.
//	default F EXPR   The value of F in versions that lack it, instead of zero.
//	if F G CONST     F is present only if the earlier field G equals CONST.
//	skip F...        F is not encoded.
//	text F...        The encoder cuts the string to MaxString bytes.
//	long F...        The string or slice may exceed MaxString or MaxCount.
//	clone F...       The bytes are decoded into new memory. By default they alias the frame.
//	copy F...        The bytes are decoded into the field's own memory; an empty one may be nil.
//	custom F LAYOUT  The functions appendF and readF are written by hand.
//	manual LAYOUT    The message's AppendTo and Decode are written by hand. Each directive is
//	                 a line of the manual, and the structs that it names get codecs.
//
// Decoders reuse the slices of a message, except those that came after version 0.
//
// # The manual
//
// Under "Requests", wiregen owns each heading and the code block that follows it, and
// keeps the prose. The prose of a new API starts as the doc comment of its request.
package main
