// Package inproc runs real brokers inside the process of a test, on an in-memory network or on
// loopback, with in-memory disks or real files. sim/testcluster and sim/teralogtest are its
// public fronts. Package launch runs brokers as child processes.
//
// A node keeps its addresses and its disk across restarts. Nothing that a killed broker does
// reaches the network, its in-memory disk or the log.
package inproc
