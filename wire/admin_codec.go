package wire

func (*DescribeClusterRequest) API() API { return APIDescribeCluster }

func (*DescribeClusterRequest) AppendTo(dst []byte, _ Version) []byte { return dst }

func (*DescribeClusterRequest) Decode(*Reader, Version) {}

func (*DescribeClusterResponse) API() API { return APIDescribeCluster }

func (m *DescribeClusterResponse) AppendTo(dst []byte, v Version) []byte {
	dst = append(dst, m.Cluster[:]...)
	dst = Append32(dst, m.Controller)
	dst = Append16(dst, m.Level)
	dst = Append16(dst, m.MaxLevel)
	dst = Append64(dst, m.Throttle)
	dst = Append32(dst, m.Partitions)
	dst = Append32(dst, m.Offline)
	dst = Append32(dst, m.UnderReplicated)
	dst = Append32(dst, m.UnderMinISR)
	dst = Append32(dst, m.Moving)
	dst = appendSlice(dst, m.Nodes)
	dst = appendSlice(dst, m.Trash)
	dst = appendStrings(dst, m.Warnings)
	if v > 0 {
		dst = appendSlice(appendSlice(dst, m.TopicDefaults), m.NodeThrottles)
	}
	return dst
}

func (m *DescribeClusterResponse) Decode(r *Reader, v Version) {
	m.Cluster = r.UUID()
	m.Controller = NodeID(r.I32())
	m.Level = r.I16()
	m.MaxLevel = r.I16()
	m.Throttle = r.I64()
	m.Partitions = r.I32()
	m.Offline = r.I32()
	m.UnderReplicated = r.I32()
	m.UnderMinISR = r.I32()
	m.Moving = r.I32()
	m.Nodes = readSlice(r, m.Nodes)
	m.Trash = readSlice(r, m.Trash)
	m.Warnings = readStrings(r, m.Warnings)
	if m.TopicDefaults, m.NodeThrottles = nil, nil; v > 0 {
		m.TopicDefaults, m.NodeThrottles = readSlice(r, m.TopicDefaults), readSlice(r, m.NodeThrottles)
	}
}

func (*NodeDescription) least() int { return 21 }

func (m *NodeDescription) append(dst []byte) []byte {
	dst = Append32(dst, m.ID)
	dst = AppendString(dst, m.Addr)
	dst = AppendString(dst, m.Rack)
	dst = AppendString(dst, m.Pool)
	dst = AppendBool(dst, m.Up)
	dst = AppendString(dst, m.Reason)
	dst = AppendBool(dst, m.Voter)
	dst = AppendBool(dst, m.Draining)
	dst = AppendBool(dst, m.Leaving)
	dst = Append32(dst, m.Replicas)
	dst = Append32(dst, m.Leaders)
	return appendSlice(dst, m.Dirs)
}

func (m *NodeDescription) decode(r *Reader) {
	m.ID = NodeID(r.I32())
	m.Addr = r.String()
	m.Rack = r.String()
	m.Pool = r.String()
	m.Up = r.Bool()
	m.Reason = r.String()
	m.Voter = r.Bool()
	m.Draining = r.Bool()
	m.Leaving = r.Bool()
	m.Replicas = r.I32()
	m.Leaders = r.I32()
	m.Dirs = readSlice(r, m.Dirs)
}

func (*DirDescription) least() int { return 38 }

func (m *DirDescription) append(dst []byte) []byte {
	dst = append(dst, m.ID[:]...)
	dst = AppendString(dst, m.Path)
	dst = AppendBool(dst, m.Failed)
	dst = Append32(dst, m.Replicas)
	dst = Append64(dst, m.Bytes)
	return Append64(dst, m.Free)
}

func (m *DirDescription) decode(r *Reader) {
	m.ID = r.UUID()
	m.Path = r.String()
	m.Failed = r.Bool()
	m.Replicas = r.I32()
	m.Bytes = r.I64()
	m.Free = r.I64()
}

func (*TrashedTopic) least() int { return 17 }

func (m *TrashedTopic) append(dst []byte) []byte {
	dst = AppendString(dst, m.Name)
	dst = Append64(dst, m.ID)
	return Append64(dst, m.PurgeAt)
}

func (m *TrashedTopic) decode(r *Reader) {
	m.Name = r.String()
	m.ID = TopicID(r.U64())
	m.PurgeAt = r.I64()
}

func (*ListPartitionsRequest) API() API { return APIListPartitions }

func (m *ListPartitionsRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = AppendString(dst, m.Topic)
	dst = Append8(dst, m.Filter)
	return m.From.append(dst)
}

func (m *ListPartitionsRequest) Decode(r *Reader, _ Version) {
	m.Topic = r.String()
	m.Filter = PartitionFilter(r.U8())
	m.From.decode(r)
}

func (*ListPartitionsResponse) API() API { return APIListPartitions }

func (m *ListPartitionsResponse) AppendTo(dst []byte, _ Version) []byte {
	dst = appendSlice(dst, m.Partitions)
	return m.Next.append(dst)
}

func (m *ListPartitionsResponse) Decode(r *Reader, _ Version) {
	m.Partitions = readSlice(r, m.Partitions)
	m.Next.decode(r)
}

func (*PartitionStatus) least() int { return 42 }

func (m *PartitionStatus) append(dst []byte) []byte {
	dst = m.ID.append(dst)
	dst = AppendString(dst, m.Topic)
	dst = AppendString(dst, m.Pool)
	dst = Append32(dst, m.Leader)
	dst = Append32(dst, m.Epoch)
	dst = Append16(dst, m.MinISR)
	dst = appendSlice(dst, m.Replicas)
	dst = appendSlice(dst, m.ISR)
	dst = appendSlice(dst, m.ELR)
	dst = appendSlice(dst, m.LastKnown)
	dst = appendSlice(dst, m.Target)
	dst = appendSlice(dst, m.Adding)
	dst = Append32(dst, m.LossEpoch)
	return Append64(dst, m.LossOffset)
}

func (m *PartitionStatus) decode(r *Reader) {
	m.ID.decode(r)
	m.Topic = r.String()
	m.Pool = r.String()
	m.Leader = NodeID(r.I32())
	m.Epoch = Epoch(r.I32())
	m.MinISR = r.I16()
	m.Replicas = readSlice(r, m.Replicas)
	m.ISR = readSlice(r, m.ISR)
	m.ELR = readSlice(r, m.ELR)
	m.LastKnown = readSlice(r, m.LastKnown)
	m.Target = readSlice(r, m.Target)
	m.Adding = readSlice(r, m.Adding)
	m.LossEpoch = Epoch(r.I32())
	m.LossOffset = Offset(r.I64())
}

func (*ReplicaStatus) least() int { return 68 }

func (m *ReplicaStatus) append(dst []byte) []byte {
	dst = Append32(dst, m.Node)
	dst = append(dst, m.Dir[:]...)
	dst = Append64(dst, m.End)
	dst = Append64(dst, m.HighWatermark)
	dst = Append64(dst, m.Bytes)
	dst = append(dst, m.NextDir[:]...)
	return Append64(dst, m.Copied)
}

func (m *ReplicaStatus) decode(r *Reader) {
	m.Node = NodeID(r.I32())
	m.Dir = r.UUID()
	m.End = Offset(r.I64())
	m.HighWatermark = Offset(r.I64())
	m.Bytes = r.I64()
	m.NextDir = r.UUID()
	m.Copied = r.I64()
}

func (*NodeStatusRequest) API() API { return APINodeStatus }

func (m *NodeStatusRequest) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Partitions)
}

func (m *NodeStatusRequest) Decode(r *Reader, _ Version) {
	m.Partitions = readSlice(r, m.Partitions)
}

func (*NodeStatusResponse) API() API { return APINodeStatus }

func (m *NodeStatusResponse) AppendTo(dst []byte, _ Version) []byte {
	dst = appendSlice(dst, m.Replicas)
	dst = appendSlice(dst, m.Dirs)
	dst = Append32(dst, m.Offline)
	return appendStrings(dst, m.Warnings)
}

func (m *NodeStatusResponse) Decode(r *Reader, _ Version) {
	m.Replicas = readSlice(r, m.Replicas)
	m.Dirs = readSlice(r, m.Dirs)
	m.Offline = r.I32()
	m.Warnings = readStrings(r, m.Warnings)
}

func (*AlterTopicRequest) API() API { return APIAlterTopic }

func (m *AlterTopicRequest) AppendTo(dst []byte, v Version) []byte {
	dst = append(dst, m.Request[:]...)
	dst = Append8(dst, m.Action)
	dst = AppendBool(dst, m.ValidateOnly)
	dst = AppendString(dst, m.Name)
	dst = appendSlice(dst, m.Set)
	dst = appendStrings(dst, m.Unset)
	dst = Append16(dst, m.Replication)
	dst = Append32(dst, m.Partitions)
	return appendPlacement(dst, m.Placement, v)
}

func (m *AlterTopicRequest) Decode(r *Reader, v Version) {
	m.Request = r.UUID()
	m.Action = TopicAction(r.U8())
	m.ValidateOnly = r.Bool()
	m.Name = r.String()
	m.Set = readSlice(r, m.Set)
	m.Unset = readStrings(r, m.Unset)
	m.Replication = r.I16()
	m.Partitions = r.I32()
	m.Placement = readPlacement(r, v)
}

func (*AlterTopicResponse) API() API { return APIAlterTopic }

func (*AlterTopicResponse) AppendTo(dst []byte, _ Version) []byte { return dst }

func (*AlterTopicResponse) Decode(*Reader, Version) {}

func (*AlterClusterRequest) API() API { return APIAlterCluster }

func (m *AlterClusterRequest) AppendTo(dst []byte, _ Version) []byte {
	dst = append(dst, m.Request[:]...)
	dst = Append8(dst, m.Action)
	dst = AppendBool(dst, m.ValidateOnly)
	dst = Append64(dst, m.Value)
	dst = Append32(dst, m.Node)
	dst = appendSlice(dst, m.Nodes)
	dst = m.Partition.append(dst)
	return appendSlice(dst, m.Moves)
}

func (m *AlterClusterRequest) Decode(r *Reader, _ Version) {
	m.Request = r.UUID()
	m.Action = ClusterAction(r.U8())
	m.ValidateOnly = r.Bool()
	m.Value = r.I64()
	m.Node = NodeID(r.I32())
	m.Nodes = readSlice(r, m.Nodes)
	m.Partition.decode(r)
	m.Moves = readSlice(r, m.Moves)
}

func (*AlterClusterResponse) API() API { return APIAlterCluster }

func (*AlterClusterResponse) AppendTo(dst []byte, _ Version) []byte { return dst }

func (*AlterClusterResponse) Decode(*Reader, Version) {}

func (*PartitionMove) least() int { return 29 }

func (m *PartitionMove) append(dst []byte) []byte {
	dst = m.ID.append(dst)
	dst = appendSlice(dst, m.Replicas)
	return append(dst, m.Dir[:]...)
}

func (m *PartitionMove) decode(r *Reader) {
	m.ID.decode(r)
	m.Replicas = readSlice(r, m.Replicas)
	m.Dir = r.UUID()
}

func (*NodeThrottle) least() int { return 20 }

func (t *NodeThrottle) append(dst []byte) []byte {
	return Append64(Append64(Append32(dst, t.Node), t.Moves), t.DirMoves)
}

func (t *NodeThrottle) decode(r *Reader) { *t = NodeThrottle{NodeID(r.I32()), r.I64(), r.I64()} }
