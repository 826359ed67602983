package wire

import "github.com/teralog/teralog/mem"

// BrokerHeartbeatRequest is one broker's long poll of another. One is always
// outstanding, so the sender notices at once when the other's process ends.
type BrokerHeartbeatRequest struct {
	WaitMillis uint32 // how long the broker holds the response back
}

// BrokerHeartbeatResponse is the state of a live broker.
type BrokerHeartbeatResponse struct {
	Incarnation UUID        // of the process
	Applied     Offset      // the newest metadata entry its replicas reflect
	MaxLevel    uint16      // the highest feature level it supports
	Silent      []NodeID    // the brokers it has not heard for a session timeout
	Dirs        []DirReport // the data directories that accept new replicas

	// From version 1:
	NoReplicaPort []NodeID // the brokers from which it cannot fetch replicas
	NoClientPort  []NodeID // from a voter: the brokers with a client port that it cannot reach
	Unwritable    []UUID   // its full or stalled data directories

	// From version 2:
	Clock ClockReading
}

// A ClockReading is a broker's time as it sent a heartbeat, in Unix milliseconds.
type ClockReading struct {
	Machine int64 // its machine's clock
	Time    int64 // the cluster time; unless Settled, when the broker last ran, or 0
	Settled bool  // the broker has compared its clock since it started
	Gaps    []mem.Gap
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

func (m *BrokerHeartbeatResponse) AppendTo(dst []byte, v Version) []byte {
	dst = append(dst, m.Incarnation[:]...)
	dst = Append16(Append64(dst, m.Applied), m.MaxLevel)
	dst = appendSlice(appendSlice(dst, m.Silent), m.Dirs)
	if v >= 1 {
		dst = AppendCount(appendSlice(appendSlice(dst, m.NoReplicaPort), m.NoClientPort), len(m.Unwritable))
		for _, id := range m.Unwritable {
			dst = append(dst, id[:]...)
		}
	}
	if v >= 2 {
		dst = m.Clock.append(dst)
	}
	return dst
}

func (m *BrokerHeartbeatResponse) Decode(r *Reader, v Version) {
	m.Incarnation, m.Applied, m.MaxLevel = r.UUID(), Offset(r.I64()), r.U16()
	m.Silent = readSlice(r, m.Silent)
	m.Dirs = readSlice(r, m.Dirs)
	if m.NoReplicaPort, m.NoClientPort, m.Unwritable = nil, nil, nil; v >= 1 {
		m.NoReplicaPort = readSlice(r, m.NoReplicaPort)
		m.NoClientPort = readSlice(r, m.NoClientPort)
		for range r.Count(len(UUID{})) {
			m.Unwritable = append(m.Unwritable, r.UUID())
		}
	}
	m.Clock = ClockReading{}
	if v >= 2 {
		m.Clock.decode(r)
	}
}

func (c *ClockReading) append(dst []byte) []byte {
	dst = AppendBool(Append64(Append64(dst, c.Machine), c.Time), c.Settled)
	dst = AppendCount(dst, len(c.Gaps))
	for _, g := range c.Gaps {
		dst = Append64(Append64(dst, g.From), g.To)
	}
	return dst
}

func (c *ClockReading) decode(r *Reader) {
	c.Machine, c.Time, c.Settled = r.I64(), r.I64(), r.Bool()
	for range r.Count(16) {
		c.Gaps = append(c.Gaps, mem.Gap{From: r.I64(), To: r.I64()})
	}
}

func (*DirReport) least() int { return 32 }

func (d *DirReport) append(dst []byte) []byte {
	return Append64(Append64(append(dst, d.ID[:]...), d.Total), d.Free)
}

func (d *DirReport) decode(r *Reader) { d.ID, d.Total, d.Free = r.UUID(), r.I64(), r.I64() }
