package wire

import "encoding/binary"

// SetTopic assigns b to another topic and renews the header CRC.
func (b Batch) SetTopic(id TopicID) {
	binary.LittleEndian.PutUint64(b[atTopicID:], uint64(id))
	b.sealHeader()
}

// DescribeTierRequest asks any broker what tiered storage holds of a topic.
type DescribeTierRequest struct{ Topic string }

// DescribeTierResponse has one range for each partition, in order.
type DescribeTierResponse struct{ Partitions []RemoteRange }

// A RemoteRange is the part of a partition in tiered storage: offsets [Start, End).
type RemoteRange struct {
	Start, End Offset
	Bytes      int64
}

// RestoreTopicRequest creates a topic from what another cluster left in tiered storage.
type RestoreTopicRequest struct {
	Request     UUID // identifies repeats
	Name        string
	Source      string    // chooses among several stored topics of that name; may be empty
	Replication int16     // 0: the cluster's default
	Settings    []Setting // override the stored ones
}

// RestoreTopicResponse describes the restored topic.
type RestoreTopicResponse struct {
	ID         TopicID
	Partitions []RemoteRange
}

func (*DescribeTierRequest) API() API { return APIDescribeTier }

func (m *DescribeTierRequest) AppendTo(dst []byte, _ Version) []byte { return AppendText(dst, m.Topic) }

func (m *DescribeTierRequest) Decode(r *Reader, _ Version) { m.Topic = r.String() }

func (*DescribeTierResponse) API() API { return APIDescribeTier }

func (m *DescribeTierResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Partitions)
}

func (m *DescribeTierResponse) Decode(r *Reader, _ Version) {
	m.Partitions = readSlice(r, m.Partitions)
}

func (*RemoteRange) least() int { return 24 }

func (x *RemoteRange) append(dst []byte) []byte {
	return Append64(Append64(Append64(dst, x.Start), x.End), x.Bytes)
}

func (x *RemoteRange) decode(r *Reader) { *x = RemoteRange{Offset(r.I64()), Offset(r.I64()), r.I64()} }

func (*RestoreTopicRequest) API() API { return APIRestoreTopic }

func (m *RestoreTopicRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = AppendText(AppendText(append(dst, m.Request[:]...), m.Name), m.Source)
	return appendSlice(Append16(dst, m.Replication), m.Settings)
}

func (m *RestoreTopicRequest) Decode(r *Reader, _ Version) {
	*m = RestoreTopicRequest{r.UUID(), r.String(), r.String(), r.I16(), readSlice(r, m.Settings)}
}

func (*RestoreTopicResponse) API() API { return APIRestoreTopic }

func (m *RestoreTopicResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(Append64(dst, m.ID), m.Partitions)
}

func (m *RestoreTopicResponse) Decode(r *Reader, _ Version) {
	*m = RestoreTopicResponse{TopicID(r.U64()), readSlice(r, m.Partitions)}
}
