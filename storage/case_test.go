package storage

import (
	"strings"
	"testing"
)

func TestIgnoresCase(t *testing.T) {
	r := newDiskRig(t, false)
	if r.dir.IgnoresCase() {
		t.Error("got true for a file system that tells case apart")
	}
	putFile(t, r.fs, "/data/"+strings.ToUpper(identityName), nil)
	if !r.dir.IgnoresCase() {
		t.Error("got false, although the identity file is found in upper case")
	}
}
