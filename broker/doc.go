// Package broker is the Teralog server. It holds the configuration, and wires the
// packages under internal together.
//
// Package node has the directories, the metadata and the replicas. The services in the
// table in services.go are built on it, and the listeners native and kafka call them.
package broker
