package mem

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// TestLockProgram: all of the program's file is locked, and nothing else.
func TestLockProgram(t *testing.T) {
	defer syscall.Munlockall()
	err := LockProgram()
	if errors.Is(err, syscall.ENOMEM) || errors.Is(err, syscall.EPERM) {
		t.Skip("ulimit -l is too low:", err)
	}
	self, selfErr := os.Executable()
	maps, mapsErr := os.ReadFile("/proc/self/smaps")
	if err := errors.Join(err, selfErr, mapsErr); err != nil {
		t.Fatal(err)
	}
	all := regexp.MustCompile(`(?s)([^\n]*)\nSize:.*?VmFlags:([^\n]*)`).FindAllStringSubmatch(string(maps), -1)
	if len(all) == 0 {
		t.Fatalf("no mapping in %s", maps)
	}
	for _, m := range all {
		if strings.HasSuffix(m[1], self) != strings.Contains(m[2], " lo") {
			t.Errorf("%s has the flags%s", m[1], m[2])
		}
	}
}
