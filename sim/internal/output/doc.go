// Package output writes the reports of the sim commands.
package output
