// Package pairs tests features together. It has only tests: one flow of orders, which each
// feature changes in its own way, and one set of checks. The topic is disturbed while its group
// has a backlog, a retry and a dead letter, a transaction is open and delayed records are pending.
// Every committed record must then arrive once and in key order, no aborted one may, and the
// cluster must be healthy. Faults are left to the simulator.
//
// By default all features run at once; -each-pair runs every pair.
package pairs
