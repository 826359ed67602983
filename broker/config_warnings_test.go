//go:build unix

package broker

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestPasswordFileWarningFollowsChmod(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	r := newRig(t, func(c *Config) { c.AdminPasswordFile = file })
	f := func(mode os.FileMode, want bool) {
		t.Helper()
		if err := os.Chmod(file, mode); err != nil {
			t.Fatal(err)
		}
		var d wire.DescribeClusterResponse
		if err := r.ask(&wire.DescribeClusterRequest{}, &d); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(fmt.Sprint(d.Warnings), "chmod 600") != want {
			t.Errorf("mode %o: warnings %q", mode, d.Warnings)
		}
	}

	f(0o644, true)
	f(0o600, false)
}
