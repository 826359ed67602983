package wire

// PullMetadataRequest asks a voter for committed metadata, on behalf of a broker
// that does not vote. Package coord defines Body, which aliases the request.
type PullMetadataRequest struct {
	Body []byte
}

// PullMetadataResponse carries entries or part of a snapshot. Body aliases the
// response.
type PullMetadataResponse struct {
	Body []byte
}

func (*PullMetadataRequest) API() API { return APIPullMetadata }

func (m *PullMetadataRequest) AppendTo(dst []byte, _ Version) []byte { return AppendBytes(dst, m.Body) }

func (m *PullMetadataRequest) Decode(r *Reader, _ Version) { m.Body = r.Bytes() }

func (*PullMetadataResponse) API() API { return APIPullMetadata }

func (m *PullMetadataResponse) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(dst, m.Body)
}

func (m *PullMetadataResponse) Decode(r *Reader, _ Version) { m.Body = r.Bytes() }
