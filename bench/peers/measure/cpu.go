package measure

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"
)

// BrokerCPU returns a process's CPU time without that of a JVM's compiler, which a broker
// that has run for days no longer pays.
func BrokerCPU(pid int) (time.Duration, error) {
	all, err := CPUTime(pid)
	if err != nil {
		return 0, err
	}
	compiler, err := compilerCPU(os.DirFS(fmt.Sprintf("/proc/%d/task", pid)))
	return all - compiler, err
}

// compilerCPU sums the CPU time of the compiler's threads in a process's task folder.
func compilerCPU(tasks fs.FS) (sum time.Duration, err error) {
	threads, err := fs.ReadDir(tasks, ".")
	for _, thread := range threads {
		name, _ := fs.ReadFile(tasks, thread.Name()+"/comm") // other threads may end meanwhile
		if !strings.Contains(string(name), "CompilerThre") { // the kernel cuts names at 15 bytes
			continue
		}
		stat, err := fs.ReadFile(tasks, thread.Name()+"/schedstat")
		if err != nil {
			return 0, err
		}
		var ran time.Duration
		if _, err := fmt.Sscan(string(stat), &ran); err != nil {
			return 0, err
		}
		sum += ran
	}
	return sum, err
}
