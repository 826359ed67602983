package placement

import (
	"math"
	"slices"
)

// FullShare is the share of the largest disks.
const FullShare = 32

// sameSize is the ratio up to which two capacities count as equal.
const sameSize = 1.15

// Shares returns a share from 1 to FullShare for each capacity. Shares are coarse, so that other
// files on a disk hardly ever change them. A negative capacity is unknown, and gets FullShare.
func Shares(capacities []int64) []int {
	var classes []int64 // the largest capacity of each, descending
	for _, c := range slices.Backward(slices.Sorted(slices.Values(capacities))) {
		if len(classes) == 0 || float64(c)*sameSize < float64(classes[len(classes)-1]) {
			classes = append(classes, c)
		}
	}
	shares := make([]int, len(capacities))
	for n, c := range capacities {
		shares[n] = FullShare
		for _, class := range classes[1:] {
			if c >= 0 && c <= class {
				shares[n] = max(1, int(math.Round(FullShare*float64(class)/float64(classes[0]))))
			}
		}
	}
	return shares
}

// Rank orders brokers for one more replica or leadership, the lowest first, by how many they have
// of the topic and in total. The topic comes first, or a new broker would get all of one.
func Rank(topic, total, share int) uint64 {
	if share == FullShare {
		return (uint64(topic)<<32 | uint64(total)) * FullShare
	}
	const scale = FullShare * FullShare
	return uint64(topic*scale/share)<<32 | uint64(total*scale/share)
}

// Lead moves the replica that is to be the preferred leader to the front: the first with the
// lowest rank, among those in the topic's leader rack if there are any.
func Lead[B any](replicas []B, inLeaderRack func(B) bool, rank func(B) uint64) {
	best := max(slices.IndexFunc(replicas, inLeaderRack), 0)
	for n, b := range replicas {
		if inLeaderRack(b) == inLeaderRack(replicas[best]) && rank(b) < rank(replicas[best]) {
			best = n
		}
	}
	leader := replicas[best]
	copy(replicas[1:], replicas[:best])
	replicas[0] = leader
}
