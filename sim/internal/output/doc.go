// Package output implements the -o flag that the sim commands share.
package output
