// Package wiretest is the suite of tests that the messages of packages wire and peer share.
// It holds each message to its frozen bytes in testdata/wire. The flag -update adds the samples
// of new messages and versions, and changes no others. Only tests import it.
package wiretest
