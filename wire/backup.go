package wire

// BackupRequest starts, inspects or schedules backups and restores. Body is a JSON
// object, which docs/reference/protocol.md describes.
type BackupRequest struct{ Body string }

// BackupResponse holds the JSON object that responds to a BackupRequest.
type BackupResponse struct{ Body string }

// API implements Message.
func (*BackupRequest) API() API { return APIBackup }

// AppendTo implements Message.
func (m *BackupRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(dst, []byte(m.Body))
}

// Decode implements Message.
func (m *BackupRequest) Decode(r *Reader, _ Version) { m.Body = string(r.Bytes()) }

// API implements Message.
func (*BackupResponse) API() API { return APIBackup }

// AppendTo implements Message.
func (m *BackupResponse) AppendTo(dst []byte, _ Version) []byte {
	return AppendBytes(dst, []byte(m.Body))
}

// Decode implements Message.
func (m *BackupResponse) Decode(r *Reader, _ Version) { m.Body = string(r.Bytes()) }
