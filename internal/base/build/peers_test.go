package build

import "testing"

func TestIsOldPeer(t *testing.T) {
	f := func(software string, want bool) {
		t.Helper()
		if got := IsOldPeer(software); got != want {
			t.Errorf("IsOldPeer(%q) = %t, want %t", software, got, want)
		}
	}

	f("teralog 0.1.0", true)
	f("teralog 0.6.0", true)
	f("teralog v0.0.0-20261201120000-ca0b16f00000", true)
	f("teralog devel", true)
	f("", true)
	f("teralog 0.7.0", false)
	f("teralog 0.10.0", false)
	f("teralog 1.0.0-rc1", false)
	f(Software(), false)
}
