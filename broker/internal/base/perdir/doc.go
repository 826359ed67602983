// Package perdir holds a service's state for each data directory. Directories can be
// added while the broker serves, and are never removed.
package perdir
