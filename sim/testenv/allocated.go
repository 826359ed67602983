package testenv

import "runtime"

// Allocated returns the bytes that f takes from the heap; 0 where they cannot
// be measured.
func Allocated(f func()) uint64 {
	if Race {
		f()
		return 0
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// AllocatedEachTime is Allocated for a tight limit. The counter is that of the whole process, so
// it includes the runtime's own goroutines. Their share does not recur, unlike that of f.
func AllocatedEachTime(limit uint64, f func()) uint64 {
	size := Allocated(f)
	for tries := 0; size > limit && tries < 10; tries++ {
		size = Allocated(f)
	}
	return size
}
