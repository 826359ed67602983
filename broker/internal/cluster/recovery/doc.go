// Package recovery continues a cluster from one survivor after the loss of its quorum.
//
// Each recovery begins a generation. A broker's peer listener greets with the id of its
// generation in place of the cluster's, and no version of Teralog sends requests to a
// peer with another id. So neither metadata nor records pass between generations.
// Brokers that notice the difference exchange their Generation instead, and the one
// that is superseded either rejoins or stops for good. Clients see the same cluster id.
//
// The recovered metadata is a snapshot far beyond the end of every old log; see
// coord.Survivor. A broker that rejoins installs it like any lagging observer.
//
//	generation  the stored and exchanged form, and who supersedes whom
//	guard       the exchange, in a running broker
//	plan        what a recovery would do
//	recover     the offline operation
//	command     teralog cluster recover
package recovery
