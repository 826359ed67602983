// Package placement holds the rules by which rebalances, decommissions and healing choose
// among the brokers that pools and racks allow. A broker takes replicas of each topic in
// proportion to its disks, and an equal part of each topic's leaders.
package placement
