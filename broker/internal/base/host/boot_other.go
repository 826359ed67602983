//go:build !darwin

package host

import (
	"os"
	"strings"
)

const bootIDFix = "mount /proc, without subset=pid (systemd: ProcSubset=all)"

func readBootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id)), err
}
