package mem

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

// LockProgram keeps the pages of the program's own file in memory, about 17 MB, which
// all its processes share. They lie in the same cache as the logs, and what is seldom
// used leaves it: the code of a roll, the runtime's tables. Who needs such a page waits
// behind all that the disk has to do, with whatever he holds.
//
// It fails if RLIMIT_MEMLOCK is too low; what was locked by then stays so.
func LockProgram() error {
	self, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(maps)) {
		if !strings.HasSuffix(line, " "+self+"\n") {
			continue
		}
		var from, to uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err != nil {
			return fmt.Errorf("/proc/self/maps: %q: %w", line, err)
		}
		if _, _, e := syscall.Syscall(syscall.SYS_MLOCK, from, to-from, 0); e != 0 {
			return os.NewSyscallError("mlock", e)
		}
	}
	return nil
}
