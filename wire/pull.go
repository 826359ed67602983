package wire

// PullMetadataRequest asks a voter for committed metadata, on behalf of a broker
// that does not vote. Package coord defines Body, which aliases the request.
//
//wire:api 16 memory=1
type PullMetadataRequest struct {
	Body []byte
}

// PullMetadataResponse carries entries or part of a snapshot. Body aliases the
// response.
type PullMetadataResponse struct {
	Body []byte
}
