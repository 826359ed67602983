package wire

// JoinTxnRequest is sent by a partition's leader to a transaction coordinator
// before the transaction's first write to that partition.
type JoinTxnRequest struct {
	Producer  TxnProducer
	Partition PartitionID
	// VerifyOnly is for Kafka producers, which add their partitions themselves.
	VerifyOnly bool
}

// JoinTxnResponse promises the partition a marker with this number.
type JoinTxnResponse struct{ Number int64 }

func (*JoinTxnRequest) API() API  { return APIJoinTxn }
func (*JoinTxnResponse) API() API { return APIJoinTxn }

func (m *JoinTxnRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBool(m.Partition.append(m.Producer.append(dst)), m.VerifyOnly)
}

func (m *JoinTxnRequest) Decode(r *Reader, _ Version) {
	m.Producer.decode(r)
	m.Partition.decode(r)
	m.VerifyOnly = r.Bool()
}

func (m *JoinTxnResponse) AppendTo(dst []byte, _ Version) []byte { return Append64(dst, m.Number) }
func (m *JoinTxnResponse) Decode(r *Reader, _ Version)           { m.Number = r.I64() }

// WriteMarkersRequest is sent by a coordinator to the leader of the partitions.
type WriteMarkersRequest struct {
	Marker     Marker
	Partitions []PartitionID
}

// WriteMarkersResponse lists the partitions that have replicated the marker.
type WriteMarkersResponse struct{ Done []PartitionID }

func (*WriteMarkersRequest) API() API  { return APIWriteMarkers }
func (*WriteMarkersResponse) API() API { return APIWriteMarkers }

func (m *WriteMarkersRequest) AppendTo(dst []byte, _ Version) []byte {
	k := m.Marker
	dst = AppendBool(Append16(Append64(dst, k.Producer), k.Epoch), k.Commit)
	return appendSlice(Append64(Append32(dst, k.CoordinatorEpoch), k.Number), m.Partitions)
}

func (m *WriteMarkersRequest) Decode(r *Reader, _ Version) {
	m.Marker = Marker{ProducerID(r.I64()), r.I16(), r.Bool(), Epoch(r.I32()), r.I64()}
	if k := m.Marker; k.Producer < 1 || k.Epoch < 0 || k.Number < 1 {
		r.Failf("marker %+v", k)
	}
	m.Partitions = readSlice(r, m.Partitions)
}

func (m *WriteMarkersResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Done)
}
func (m *WriteMarkersResponse) Decode(r *Reader, _ Version) { m.Done = readSlice(r, m.Done) }

// ResolveTxnRequest is a leader's question about a transaction that has been
// open in its partition for a while.
type ResolveTxnRequest struct {
	Producer  ProducerID
	Epoch     int16
	Previous  int64 // number of the producer's last marker in the partition
	Partition PartitionID
	AfterLoss bool // the partition may have lost records since the transaction began
}

// ResolveTxnResponse is TxnOpen if a marker is still to come, TxnCommitted or
// TxnAborted if the partition has lost it, and TxnEmpty if the outcome is unknown.
type ResolveTxnResponse struct {
	State TxnState
	// These are for the marker, and 0 unless the transaction's number is known.
	Number           int64
	CoordinatorEpoch Epoch
}

func (*ResolveTxnRequest) API() API  { return APIResolveTxn }
func (*ResolveTxnResponse) API() API { return APIResolveTxn }

func (m *ResolveTxnRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBool(m.Partition.append(Append64(Append16(Append64(dst, m.Producer), m.Epoch), m.Previous)), m.AfterLoss)
}

func (m *ResolveTxnRequest) Decode(r *Reader, _ Version) {
	m.Producer, m.Epoch, m.Previous = ProducerID(r.I64()), r.I16(), r.I64()
	m.Partition.decode(r)
	m.AfterLoss = r.Bool()
}

func (m *ResolveTxnResponse) AppendTo(dst []byte, _ Version) []byte {
	return Append32(Append64(Append8(dst, m.State), m.Number), m.CoordinatorEpoch)
}

func (m *ResolveTxnResponse) Decode(r *Reader, _ Version) {
	m.State, m.Number, m.CoordinatorEpoch = TxnState(r.U8()), r.I64(), Epoch(r.I32())
}
