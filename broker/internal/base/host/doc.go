// Package host asks the operating system what a broker wants to know about its
// machine. A probe that fails falls back, and logs the effect and the fix.
package host
