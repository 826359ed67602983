package wire

// appendPlacement appends the replicas of new partitions, which version 0 lacks.
func appendPlacement(dst []byte, placement [][]NodeID, v Version) []byte {
	if v == 0 {
		return dst
	}
	dst = AppendCount(dst, len(placement))
	for _, nodes := range placement {
		dst = appendSlice(dst, nodes)
	}
	return dst
}

func readPlacement(r *Reader, v Version) (placement [][]NodeID) {
	if v == 0 {
		return nil
	}
	const least = 5 // a count and one node
	for range arrayLen(r, least) {
		nodes := readSlice(r, []NodeID(nil))
		if len(nodes) == 0 {
			r.Failf("a partition without replicas")
			return nil
		}
		placement = append(placement, nodes)
	}
	return placement
}

func hasPlacement(req Message) bool {
	switch m := req.(type) {
	case *CreateTopicRequest:
		return len(m.Placement) > 0
	case *AlterTopicRequest:
		return len(m.Placement) > 0
	}
	return false
}
