// Package raftsim simulates a Raft cluster on faulty disks and networks, checks
// its invariants and shrinks failing scenarios.
package raftsim
