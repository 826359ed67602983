// Package cluster runs brokers as child processes on the loopback interface,
// for teralog dev, demo and bench.
package cluster
