package mem

import (
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"
	"unsafe"
)

// promptSlice is the slice that Prompt asks for: the least there is.
const promptSlice = 100 * time.Microsecond

// Prompt asks the kernel for short slices of processor time, for all threads of
// the process and those they start. Who takes less at once is given it sooner,
// and no less in all. Where many readers or other processes keep every
// processor busy, a request would wait for one behind all their threads, 3 ms
// each. Kernels before 6.12 know no slice of a thread's own: nothing changes.
func Prompt() error { return eachThread(hurry) }

// yield gives up the processor; see Yield.
func yield() { syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) }

// A schedAttr is the kernel's struct sched_attr, in its first version.
type schedAttr struct {
	size, policy              uint32
	flags                     uint64
	nice                      int32
	priority                  uint32
	runtime, deadline, period uint64
}

// schedCalls are the numbers of the system calls setattr and getattr.
var schedCalls = map[string][2]uintptr{"amd64": {314, 315}, "arm64": {274, 275}}

const setattr, getattr = 0, 1

// The policies of the kernel that know slices; who chose another one knows better.
const policyOther, policyBatch = 0, 3

// hurry is for a thread that is to run as soon as it has something to do.
func hurry(a *schedAttr) bool {
	if a.policy != policyOther && a.policy != policyBatch || a.runtime == uint64(promptSlice) {
		return false
	}
	a.runtime = uint64(promptSlice)
	return true
}

// interrupt says whether the threads of the process interrupt who runs where they are
// woken, as they do by themselves, or wait until he is done. Threads whose user has chosen
// a policy are left alone.
func interrupt(may bool) error {
	return eachThread(func(a *schedAttr) bool {
		switch {
		case may && a.policy == policyBatch:
			a.policy, a.runtime = policyOther, uint64(promptSlice)
		case !may && a.policy == policyOther:
			a.policy, a.runtime = policyBatch, 0 // the kernel's own slice
		default:
			return false
		}
		return true
	})
}

// mayInterrupt reports whether the calling thread interrupts others, as one does for which
// nobody has chosen anything else, and whether that can be changed.
func mayInterrupt() bool {
	var a schedAttr
	return a.call(getattr, 0) == nil && a.policy == policyOther
}

// eachThread calls change with what the kernel knows of each thread of the process; if
// it returns true that is set. Threads started meanwhile by one that was not changed yet
// are found by looking again.
func eachThread(change func(*schedAttr) bool) error {
	if _, ok := schedCalls[runtime.GOARCH]; !ok {
		return nil
	}
	const mostLooks = 10
	for range mostLooks {
		if changed, err := eachOfNow(change); err != nil || !changed {
			return err
		}
	}
	return nil
}

// eachOfNow is eachThread for those that are there, and reports whether one changed.
func eachOfNow(change func(*schedAttr) bool) (changed bool, err error) {
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return false, err
	}
	for _, t := range tasks {
		tid, err := strconv.Atoi(t.Name())
		if err != nil {
			continue
		}
		var a schedAttr
		err = a.call(getattr, tid)
		if err == nil && change(&a) {
			a.size, changed = uint32(unsafe.Sizeof(a)), true
			err = a.call(setattr, tid)
		}
		if err != nil && err != syscall.ESRCH { // it has ended
			return changed, os.NewSyscallError("sched_setattr", err)
		}
	}
	return changed, nil
}

// call gets or sets the attributes of a thread; 0 is the calling one.
func (a *schedAttr) call(which, tid int) error {
	calls, ok := schedCalls[runtime.GOARCH]
	if !ok {
		return syscall.ENOSYS
	}
	size := unsafe.Sizeof(*a)
	if which == setattr {
		size = 0 // its flags; the size stands in a
	}
	if _, _, e := syscall.Syscall6(calls[which], uintptr(tid), uintptr(unsafe.Pointer(a)), size, 0, 0, 0); e != 0 {
		return e
	}
	return nil
}
