// Package ledger checks the histories of exactly-once workloads: bank transfers
// made in transactions, and delayed records. The simulator and the torture test
// share it. Its types are safe for concurrent use.
package ledger
