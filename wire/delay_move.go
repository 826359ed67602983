package wire

import "bytes"

// A MovedDelay is a pending record on its way to another cluster.
type MovedDelay struct {
	Due, Serial int64
	Body        []byte // event time, key, value and headers

	// From version 1; either may be empty.
	User string // who scheduled the record, or owned Via
	Via  string // the delay topic that it was taken from
}

func (*MovedDelay) least() int { return 17 }

func (d *MovedDelay) append(dst []byte) []byte {
	return AppendBytes(Append64(Append64(dst, d.Due), d.Serial), d.Body)
}

func (d *MovedDelay) decode(r *Reader) {
	*d = MovedDelay{Due: r.I64(), Serial: r.I64(), Body: bytes.Clone(r.Bytes())}
}

func appendMovedDelays(dst []byte, records []MovedDelay, v Version) []byte {
	dst = appendSlice(dst, records)
	for i := 0; v >= 1 && i < len(records); i++ {
		dst = AppendString(AppendString(dst, records[i].User), records[i].Via)
	}
	return dst
}

func readMovedDelays(r *Reader, records []MovedDelay, v Version) []MovedDelay {
	records = readSlice(r, records)
	for i := 0; v >= 1 && i < len(records); i++ {
		records[i].User, records[i].Via = r.String(), r.String()
	}
	return records
}

// ExportDelaysRequest asks the delay coordinator of a sealed partition for its
// first pending records. It fails with BUSY while it is not settled what is pending.
type ExportDelaysRequest struct {
	Target    PartitionID
	CountOnly bool         // change nothing, and return no records
	Remove    []MovedDelay // the previous response's, without bodies and writers; they are deleted first
}

// ExportDelaysResponse has records in the order of release.
type ExportDelaysResponse struct {
	Pending int64 // includes Records
	Records []MovedDelay
}

func (*ExportDelaysRequest) API() API  { return APIExportDelays }
func (*ExportDelaysResponse) API() API { return APIExportDelays }

func (m *ExportDelaysRequest) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(AppendBool(m.Target.append(dst), m.CountOnly), m.Remove)
}

func (m *ExportDelaysRequest) Decode(r *Reader, _ Version) {
	m.Target.decode(r)
	m.CountOnly, m.Remove = r.Bool(), readSlice(r, m.Remove)
}

func (m *ExportDelaysResponse) AppendTo(dst []byte, v Version) []byte {
	return appendMovedDelays(Append64(dst, m.Pending), m.Records, v)
}

func (m *ExportDelaysResponse) Decode(r *Reader, v Version) {
	m.Pending, m.Records = r.I64(), readMovedDelays(r, m.Records, v)
}

// ImportDelaysRequest hands exported records to the delay coordinator of their
// partition's copy. It may be repeated, and is refused once the mirror has changed.
type ImportDelaysRequest struct {
	Mirror  string
	Version int64 // of the mirror
	Target  PartitionID
	Records []MovedDelay
}

// ImportDelaysResponse says that the records are replicated.
type ImportDelaysResponse struct{}

func (*ImportDelaysRequest) API() API  { return APIImportDelays }
func (*ImportDelaysResponse) API() API { return APIImportDelays }

func (m *ImportDelaysRequest) AppendTo(dst []byte, v Version) []byte {
	return appendMovedDelays(m.Target.append(Append64(AppendString(dst, m.Mirror), m.Version)), m.Records, v)
}

func (m *ImportDelaysRequest) Decode(r *Reader, v Version) {
	m.Mirror, m.Version = r.String(), r.I64()
	m.Target.decode(r)
	m.Records = readMovedDelays(r, m.Records, v)
}

func (*ImportDelaysResponse) AppendTo(dst []byte, _ Version) []byte { return dst }
func (*ImportDelaysResponse) Decode(*Reader, Version)               {}
