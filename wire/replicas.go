package wire

// A ReplicaSet lists the brokers that hold one partition.
type ReplicaSet struct {
	Replicas []NodeID // the preferred leader first
	ISR      []NodeID // the in-sync replicas
}

// DescribeReplicasRequest asks another broker for the state of its replicas.
type DescribeReplicasRequest struct {
	Index      Offset // the broker first applies the metadata up to this entry
	Partitions []PartitionID
}

// DescribeReplicasResponse has one description per partition, in request order.
// Its code is OK on the leader and NOT_LEADER on a follower. Unknown figures are -1.
type DescribeReplicasResponse struct {
	Replicas []PartitionDescription
}

func (*NodeID) least() int                 { return 4 }
func (n *NodeID) append(dst []byte) []byte { return Append32(dst, *n) }
func (n *NodeID) decode(r *Reader)         { *n = NodeID(r.I32()) }

func (*PartitionID) least() int { return 12 }

func (p *PartitionID) append(dst []byte) []byte {
	return Append32(Append64(dst, p.Topic), p.Partition)
}

func (p *PartitionID) decode(r *Reader) { p.Topic, p.Partition = TopicID(r.U64()), r.I32() }

func (*ReplicaSet) least() int { return 2 }

func (s *ReplicaSet) append(dst []byte) []byte {
	return appendSlice(appendSlice(dst, s.Replicas), s.ISR)
}

func (s *ReplicaSet) decode(r *Reader) {
	s.Replicas = readSlice(r, s.Replicas)
	s.ISR = readSlice(r, s.ISR)
}

// readReplicaSets reads the sets of a topic with that many partitions. Version
// 0 has none.
func readReplicaSets(r *Reader, v Version, s []ReplicaSet, partitions int) []ReplicaSet {
	if v == 0 {
		return nil
	}
	if s = readSlice(r, s); len(s) != 0 && len(s) != partitions {
		r.Failf("%d replica sets for %d partitions", len(s), partitions)
	}
	return s
}

func (*DescribeReplicasRequest) API() API { return APIDescribeReplicas }

func (m *DescribeReplicasRequest) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(Append64(dst, m.Index), m.Partitions)
}

func (m *DescribeReplicasRequest) Decode(r *Reader, _ Version) {
	m.Index = Offset(r.I64())
	m.Partitions = readSlice(r, m.Partitions)
}

func (*DescribeReplicasResponse) API() API { return APIDescribeReplicas }

func (m *DescribeReplicasResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Replicas)
}

func (m *DescribeReplicasResponse) Decode(r *Reader, _ Version) {
	m.Replicas = readSlice(r, m.Replicas)
}
