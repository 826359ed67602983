package wire

// ManageRequest measures activity, changes brokers' settings, or exports or applies a
// cluster file. Body is a JSON object; docs/reference/protocol.md describes each Action.
type ManageRequest struct{ Action, Body string }

// ManageResponse holds the JSON value that responds to a ManageRequest.
type ManageResponse struct{ Body string }

// API implements Message.
func (*ManageRequest) API() API { return APIManage }

// AppendTo implements Message.
func (m *ManageRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(AppendBytes(dst, []byte(m.Action)), []byte(m.Body))
}

// Decode implements Message.
func (m *ManageRequest) Decode(r *Reader, _ Version) {
	m.Action, m.Body = string(r.Bytes()), string(r.Bytes())
}

// API implements Message.
func (*ManageResponse) API() API { return APIManage }

// AppendTo implements Message.
func (m *ManageResponse) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(dst, []byte(m.Body))
}

// Decode implements Message.
func (m *ManageResponse) Decode(r *Reader, _ Version) { m.Body = string(r.Bytes()) }
