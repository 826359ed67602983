package wire

// BrokerHeartbeatRequest is a voter's long poll of a broker. One is always
// outstanding, so the voter notices at once when the broker's process ends.
type BrokerHeartbeatRequest struct {
	WaitMillis uint32 // how long the broker holds the response back
}

// BrokerHeartbeatResponse is the state of a live broker.
type BrokerHeartbeatResponse struct {
	Incarnation UUID        // of the process
	Applied     Offset      // the newest metadata entry its replicas reflect
	MaxLevel    uint16      // the highest feature level it supports
	Silent      []NodeID    // from a voter: the brokers it has not heard for a session timeout
	Dirs        []DirReport // the data directories that accept new replicas
}

// A DirReport is the capacity of one data directory, in bytes.
type DirReport struct {
	ID          UUID
	Total, Free int64
}

func (*BrokerHeartbeatRequest) API() API { return APIBrokerHeartbeat }

func (m *BrokerHeartbeatRequest) AppendTo(dst []byte, _ Version) []byte {
	return Append32(dst, m.WaitMillis)
}

func (m *BrokerHeartbeatRequest) Decode(r *Reader, _ Version) { m.WaitMillis = r.U32() }

func (*BrokerHeartbeatResponse) API() API { return APIBrokerHeartbeat }

func (m *BrokerHeartbeatResponse) AppendTo(dst []byte, _ Version) []byte {
	dst = append(dst, m.Incarnation[:]...)
	dst = Append16(Append64(dst, m.Applied), m.MaxLevel)
	return appendSlice(appendSlice(dst, m.Silent), m.Dirs)
}

func (m *BrokerHeartbeatResponse) Decode(r *Reader, _ Version) {
	m.Incarnation, m.Applied, m.MaxLevel = r.UUID(), Offset(r.I64()), r.U16()
	m.Silent = readSlice(r, m.Silent)
	m.Dirs = readSlice(r, m.Dirs)
}

func (*DirReport) least() int { return 32 }

func (d *DirReport) append(dst []byte) []byte {
	return Append64(Append64(append(dst, d.ID[:]...), d.Total), d.Free)
}

func (d *DirReport) decode(r *Reader) { d.ID, d.Total, d.Free = r.UUID(), r.I64(), r.I64() }
