package wire

// CheckMirrorRequest asks what a mirror would copy, or how a copy differs from its
// source. It changes nothing. Package client has the calls that use it.
type CheckMirrorRequest struct {
	Spec  MirrorSpec // of an existing mirror, only the name
	Query []byte     // JSON; aliases the frame
}

// CheckMirrorResponse answers the query.
type CheckMirrorResponse struct {
	Report []byte // JSON
}

func (*CheckMirrorRequest) API() API { return APICheckMirror }

func (m *CheckMirrorRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(m.Spec.appendKafka(m.Spec.AppendTo(dst)), m.Query)
}

func (m *CheckMirrorRequest) Decode(r *Reader, _ Version) {
	m.Spec.Decode(r)
	m.Spec.decodeKafka(r)
	m.Query = r.Bytes()
}

func (*CheckMirrorResponse) API() API { return APICheckMirror }

func (m *CheckMirrorResponse) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(dst, m.Report)
}

func (m *CheckMirrorResponse) Decode(r *Reader, _ Version) {
	m.Report = append(m.Report[:0], r.Bytes()...)
}
