// Package torture runs real broker processes under load, injects faults, and checks
// what their clients saw. It implements `teralog sim torture`, `kill`, `site-loss` and `soak`.
//
// The brokers are children of the same executable (ServeBroker) and take fault
// commands on standard input. A feature adds its own clients as a workload.
// The brokers of a soak (ServeRackBroker) have no injected faults.
package torture
