package wire

// A Growth records that partitions were added to a topic, which changes the
// partition of most keys. Each existing partition began a new leader epoch then.
// Keys were routed the old way only before the start of that epoch, the fence.
type Growth struct {
	Epochs []Epoch // for each partition that existed, the first epoch after its fence
}

// Precedes reports whether the growth came before a partition's records of the
// given leader epoch.
func (g Growth) Precedes(partition int32, epoch Epoch) bool {
	return epoch != NoEpoch && (int(partition) >= len(g.Epochs) || epoch >= g.Epochs[partition])
}
