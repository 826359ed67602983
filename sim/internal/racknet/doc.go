// Package racknet gives each broker of a test a network namespace, and delays the
// connections between racks. It needs Linux, iproute2 and util-linux.
//
// All of it lives inside the namespaces of an Isolated command, so it cannot reach the
// machine's network, and the kernel removes it with the last process.
//
// Each broker adds the delay itself, by a Dialer. Many kernels lack netem, and one process
// that forwards for all falls seconds behind on a busy machine.
package racknet
