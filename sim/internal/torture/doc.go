// Package torture runs real broker processes under load, injects faults, and checks
// what their clients saw. It implements `teralog sim torture` and `teralog sim kill`.
//
// The brokers are children of the same executable (ServeBroker) and take fault
// commands on standard input. A feature adds its own clients as a workload.
package torture
