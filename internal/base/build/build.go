// Package build identifies the running copy of Teralog, also when it is a library
// inside another program.
package build

import (
	"runtime/debug"
	"time"
)

// Version returns the number of this release. deploy/release.sh reads it from the next line, and a test
// compares it with the chart, the Ansible collection and the changelog.
func Version() string { return "0.8.0" }

// Revision returns the commit of the main program, or "".
func Revision() string { return setting("vcs.revision") }

// CommitTime returns the time of that commit, or the zero time.
func CommitTime() time.Time {
	at, _ := time.Parse(time.RFC3339, setting("vcs.time"))
	return at
}

func setting(key string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == key {
				return s.Value
			}
		}
	}
	return ""
}
