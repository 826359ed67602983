// Package meta reads and writes what mirrors keep in the cluster's metadata: a Record for each
// mirror, a Link for each of its topics, and where a promotion has left them.
//
// A record changes its stage only through the functions of stage.go and AcceptSplits. They do no I/O: the caller
// stores the result with Op, which conflicts with any change since the record was read.
package meta
