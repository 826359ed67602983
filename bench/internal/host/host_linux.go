package host

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// CPUTime returns the CPU time that a process has used, all its threads
// together, those that have ended included. Unlike /proc/PID/stat, which
// counts in ticks of 10 ms, the process's clock is exact.
func CPUTime(pid int) (time.Duration, error) {
	const scheduler = 2 // which clock of the process: the one that counts nanoseconds on a CPU
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid)<<3|scheduler, &ts); err != nil {
		return 0, fmt.Errorf("CPU time of process %d: %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}

// Suspend sends SIGSTOP.
func Suspend(pid int) error { return unix.Kill(pid, unix.SIGSTOP) }

// MaxOpenFiles returns this process's limit on file descriptors.
func MaxOpenFiles() (int64, error) {
	var limit unix.Rlimit
	err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit)
	return int64(limit.Cur), err
}

// Kernel returns the kernel's name and release.
func Kernel() string {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return "unknown"
	}
	return unix.ByteSliceToString(u.Sysname[:]) + " " + unix.ByteSliceToString(u.Release[:])
}

// PeakMemory returns the most memory this process ever had resident, in bytes;
// 0 if that is not known.
func PeakMemory() int64 {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return u.Maxrss << 10
}
