// Package build identifies the running copy of Teralog, also when it is a library
// inside another program.
package build

import (
	"runtime/debug"
	"strings"
	"sync"
)

const module = "github.com/teralog/teralog"

// Version returns the module's version without its "v". Go derives it from the tag, or
// else from the time and hash of the commit. It is "devel" if the build recorded neither.
var Version = sync.OnceValue(func() string { return version(info()) })

// Revision returns the commit of the main program, or "".
func Revision() string {
	for _, s := range info().Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	return ""
}

func info() *debug.BuildInfo {
	if b, ok := debug.ReadBuildInfo(); ok {
		return b
	}
	return new(debug.BuildInfo)
}

func version(b *debug.BuildInfo) string {
	for _, m := range append([]*debug.Module{&b.Main}, b.Deps...) {
		if m.Path != module {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		if v, ok := strings.CutPrefix(m.Version, "v"); ok {
			return v
		}
	}
	return "devel"
}
