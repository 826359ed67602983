package wire

// CheckMirrorRequest asks what a mirror would copy, or how a copy differs from its
// source. It changes nothing. Package client has the calls that use it.
//
//wire:api 72
//wire:since 0 Spec.ACLs Spec.Access.Mechanism Query
type CheckMirrorRequest struct {
	Spec  MirrorSpec // of an existing mirror, only the name
	Query []byte     // JSON; aliases the frame
}

// CheckMirrorResponse answers the query.
//
//wire:copy Report
type CheckMirrorResponse struct {
	Report []byte // JSON
}
