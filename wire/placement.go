package wire

// appendPlacement appends the replicas of new partitions.
func appendPlacement(dst []byte, placement [][]NodeID) []byte {
	dst = AppendCount(dst, len(placement))
	for _, nodes := range placement {
		dst = append32s(dst, nodes)
	}
	return dst
}

func readPlacement(r *Reader) (placement [][]NodeID) {
	const least = 5 // a count and one node
	for range r.ArrayLen(least) {
		nodes := read32s(r, []NodeID(nil))
		if len(nodes) == 0 {
			r.Failf("a partition without replicas")
			return nil
		}
		placement = append(placement, nodes)
	}
	return placement
}
