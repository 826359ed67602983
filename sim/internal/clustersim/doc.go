// Package clustersim runs the real broker code as a cluster of one, three or five
// nodes, on one thread and in simulated time. A seed determines the whole run.
//
// A run founds the cluster, starts the workloads and injects faults. Then all
// faults end. The cluster must return to full replication, every workload must
// finish, and its history must check out.
//
// Faults that destroy data stay within what replication promises to survive:
// one broker at a time, until it is back in every ISR. Only blackout runs cut
// the power, or shut down the file systems, of several brokers. There,
// topics with flush=sync must still lose nothing, and the others must report
// any loss and converge.
//
// A single broker (RunOne) gets more frequent faults and a heavier load, and is
// held to the promises of each flush mode; see durability.
//
// To cover a feature, implement workload and add it to the workloads table.
package clustersim
