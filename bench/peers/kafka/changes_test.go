package main

import "testing"

func TestExpansionEndsEven(t *testing.T) {
	var replicas, leaders [4]int
	for partition := range int32(12) {
		leaders[placeOnFour(partition)[0]-1]++
		for _, broker := range placeOnFour(partition) {
			replicas[broker-1]++
		}
	}
	if replicas != [4]int{9, 9, 9, 9} || leaders != [4]int{3, 3, 3, 3} {
		t.Errorf("got the replicas %v and the leaders %v", replicas, leaders)
	}
}
