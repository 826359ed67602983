// Package differential sends the same requests to Apache Kafka and to Teralog,
// and compares the responses. Both are clusters of one broker with id 1.
//
// A sequence is a list of steps, which a seed generates or a script spells out:
//
//	CreateTopics policy=compact; Produce v7 codec=gzip mistake=bad-crc; Fetch v4
//
// A step names an action, perhaps a version (else the highest), and the arguments
// that differ from their defaults. It has at most one mistake. The action plays a
// client on each side, with the ids and epochs that it has got from that broker.
// A step that the client cannot take, such as a commit before a join, does nothing.
// So any subsequence is valid, and a failing sequence can be shortened.
//
// Every field of a response is compared, apart from what ignoredFields lists and
// the other fields of a failed result. Ids are compared by the names that the
// sequence gives them, and epochs of producers and members by their sign. An offset
// is compared as the number of records below it. The markers of transactions,
// which also take offsets, are counted separately.
//
// Clients may do everything until the step LogIn. From then on they are a user who
// has only the ACLs that the steps Grant and Revoke leave it:
//
//	CreateTopics; LogIn; Grant; Grant permission=deny operation=describe; DeleteTopics
//
// Sequences run in parallel, each with its own names. Kafka applies many changes
// after its response, so actions wait for them. A difference counts only if it
// recurs when the sequence is repeated more slowly.
//
// To cover a request, add an action to its subject's file and to a theme in
// generate.go. To accept a difference, add it to allowed.go, and to the manual if
// a user can notice it. After a mend, add the script to testdata/mended.txt.
package differential
