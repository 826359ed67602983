// Package launch runs brokers, and the programs that tests use beside them, as child processes.
// It serves teralog dev, demo and bench, the torture runs and the tests with Kafka's clients.
// Package inproc runs brokers inside the caller's process.
//
// Every child is waited for. On Linux none outlives its parent.
package launch
