// Package ops is the table of everything that a client can ask of a broker. A row gives an
// operation's rights, audit record, feature level and handler, and the requests by which
// the native, Kafka and HTTP listeners offer it. Whatever has no row is denied.
// The requests of other brokers have rows too, in PeerTable.
//
// Each subject has a file with its rows, their checks and their handlers. A check only
// names the resources of a request; the rights on them come from the row. The controller
// checks each metadata command again by the same rows, so a denial binds from the moment
// at which it is committed.
//
// The Kafka and HTTP listeners hold no services. They begin a Call for each request, whose
// methods serve the forms of an operation that its native request cannot express.
//
// The packages below this one hold the services that larger handlers call.
package ops
