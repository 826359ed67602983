package build

import (
	"runtime/debug"
	"testing"
)

func TestVersion(t *testing.T) {
	f := func(want string, main debug.Module, deps ...*debug.Module) {
		t.Helper()
		if got := version(&debug.BuildInfo{Main: main, Deps: deps}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	app := debug.Module{Path: "example.org/app", Version: "v9.0.0"}

	f("0.0.0-20261228103000-0123456789ab+dirty", debug.Module{Path: module, Version: "v0.0.0-20261228103000-0123456789ab+dirty"})
	f("devel", debug.Module{Path: module, Version: "(devel)"})
	f("1.2.0", app, &debug.Module{Path: module, Version: "v1.2.0"})
	f("devel", app, &debug.Module{Path: module, Version: "v1.2.0", Replace: &debug.Module{Path: "../teralog"}})
	f("devel", debug.Module{})
}
