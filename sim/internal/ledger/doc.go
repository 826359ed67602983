// Package ledger checks the histories of exactly-once workloads: bank transfers
// made in transactions, delayed records, and orders. The simulator and the torture test
// share it. Its types are safe for concurrent use.
package ledger
