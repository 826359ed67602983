package storage

import (
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/teralog/teralog/storage/vfs"
)

// A faultMix says how the disk of one seed fails.
type faultMix struct {
	errnos []syscall.Errno // injected in short bursts
	fills  bool            // it runs out of blocks, so that freeing some helps
}

var faultMixes = []faultMix{
	{},
	{errnos: []syscall.Errno{syscall.ENOSPC}},
	{errnos: []syscall.Errno{syscall.EMFILE}},
	{errnos: []syscall.Errno{syscall.ENOSPC, syscall.EMFILE}},
	{errnos: []syscall.Errno{syscall.ENOSPC, syscall.EIO}},
	{fills: true},
}

// A faultyDisk surrounds each disk call of a process with delays, faults and crashes.
type faultyDisk struct {
	p     *process
	quiet bool // a check is reading; it takes no time and meets no fault

	errno syscall.Errno
	burst int // calls for which errno still applies

	failed        bool // a call has returned EIO
	markerRefused bool // a newest-segment marker found no space, which a flush may ignore
}

// quietly runs work, which takes no lock, as one step without faults.
func (d *faultyDisk) quietly(work func() error) error {
	d.quiet = true
	defer func() { d.quiet = false }()
	return work()
}

// delay lets other tasks run: usually for a call or two, and sometimes for many.
func (d *faultyDisk) delay(longOneIn int) {
	for _, o := range d.p.owners {
		if o.log == nil {
			continue
		}
		if !o.log.home.newest.mu.TryLock() {
			return // the scheduler cannot see a task wait for a mutex
		}
		o.log.home.newest.mu.Unlock()
	}
	delay := d.p.rand.Int64N(1000)
	if d.p.oneIn(longOneIn) {
		delay *= 64
	}
	d.p.tasks.sleep(delay)
}

func (d *faultyDisk) before(op vfs.Op) error {
	if d.quiet {
		return nil
	}
	p := d.p
	d.delay(32)
	if p.ended() {
		return vfs.ErrStopped
	}
	if op.Kind == vfs.OpTruncate && strings.HasSuffix(op.Name, reserveName) {
		d.checkReserve(op)
	}
	records := op.Kind == vfs.OpWrite && strings.HasSuffix(op.Name, logSuffix)
	if records && p.oneIn(6) {
		p.startFlush()
	}
	if p.faults.fills && p.oneIn(150) {
		d.fillOrFree()
	}
	d.burst--
	if len(p.faults.errnos) > 0 && (p.oneIn(100) || records && p.oneIn(8)) {
		d.errno = p.faults.errnos[p.rand.IntN(len(p.faults.errnos))]
		d.burst = 1 << p.rand.IntN(5)
	}
	if d.burst <= 0 {
		return nil
	}
	return d.fault(op)
}

// checkReserve precedes a change of the reserve's length.
func (d *faultyDisk) checkReserve(op vfs.Op) {
	file, _ := d.p.fs.Inspect(op.Name)
	d.p.countIf(op.Off < file.Size(), "reserve used")
	if op.Off > file.Size() && op.Off > file.Allocated() {
		d.p.report(fmt.Errorf("the reserve is hollow: it grows to %d bytes with %d allocated", op.Off, file.Allocated()))
	}
}

func (d *faultyDisk) fillOrFree() {
	fs := d.p.fs
	used, capacity := fs.Usage()
	if capacity > 0 {
		fs.SetCapacity(0)
	} else {
		fs.SetCapacity(used + d.p.rand.Int64N(4)*pageSize)
	}
}

// fault returns the error of the current burst, if op can fail with it.
func (d *faultyDisk) fault(op vfs.Op) error {
	switch d.errno {
	case syscall.ENOSPC:
		if op.Kind == vfs.OpWrite {
			end := (op.Off + d.p.rand.Int64N(op.N+1)) / pageSize * pageSize
			return vfs.ShortWrite{N: int(max(end-op.Off, 0)), Err: d.errno}
		}
		_, exists := d.p.fs.Inspect(op.Name)
		if op.Kind == vfs.OpAllocate || op.Kind == vfs.OpOpen && !exists && d.p.dir != nil {
			d.markerRefused = d.markerRefused || strings.Contains(op.Name, newestPrefix)
			return d.errno
		}
	case syscall.EMFILE:
		if op.Kind == vfs.OpOpen || op.Kind == vfs.OpSyncDir || op.Kind == vfs.OpReadDir {
			return d.errno
		}
	case syscall.EIO:
		if strings.HasPrefix(op.Kind, vfs.OpSync) || op.Wait || op.Changes() && op.Kind != vfs.OpLock && d.burst%2 == 0 {
			d.failed = true
			return d.errno
		}
	}
	return nil
}

func (d *faultyDisk) after(op vfs.Op) {
	p := d.p
	if d.quiet || p.ended() || !op.Changes() && op.Err == nil {
		return
	}
	if p.trace != nil {
		p.print("   ", op.Kind, op.Name, op.To, op.Off, op.N, op.Err)
	}
	if op.Kind != vfs.OpOpen && op.Err == nil && p.oneIn(24) {
		p.probe(d.partitionOf(op))
	}
	if p.oneIn(1000) || op.Kind == vfs.OpRemove && strings.HasSuffix(op.Name, logSuffix) && p.oneIn(16) {
		p.end("a crash")
	}
	if op.Kind == vfs.OpSyncVolume || op.Kind == vfs.OpSync && strings.Contains(op.Name, "journal") {
		d.delay(2) // so that appends fall inside the flush
	} else {
		d.delay(16)
	}
}

// partitionOf returns the partition whose files op concerns, or else any.
func (d *faultyDisk) partitionOf(op vfs.Op) int32 {
	i := slices.IndexFunc(d.p.logs, func(m logModel) bool { return strings.HasPrefix(op.Name, m.path()) })
	if i < 0 {
		i = d.p.rand.IntN(len(d.p.logs))
	}
	return int32(i)
}
