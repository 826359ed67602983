// Package host gives the packages of mirror their broker's services, and the errors that they share.
//
// All their state belongs to one serial queue. Rounds and requests are coroutines on it (see package
// task), so state can change during each call that takes one. Decompression and disk work run on a pool.
package host
