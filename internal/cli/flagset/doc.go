// Package flagset parses the command lines of all teralog commands, on top of package flag.
// It never prints an error and never exits.
package flagset
