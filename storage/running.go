package storage

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// DirStart says how the last use of a data directory ended.
type DirStart struct {
	Number uint64 // of this start, 1 for the first

	// Clean: the last process stopped in order, or there was none. Every log
	// it closed is exactly where it says.
	Clean bool

	// SameBoot: the machine has run on since, the file system has stayed mounted and no
	// fsync had failed, so what the last process wrote is there even if it was not synced.
	// Neither Clean nor SameBoot: unsynced bytes may be lost.
	SameBoot bool

	Empty bool // no partition lies here, and none is missing

	warm bool // the machine may have run on since, whatever failed: its cache may show what the disk has not
}

// begin is step 2 of recovery: it reads how the last start ended and makes it
// durable that this one runs. A clean file counts only for the start that
// running names, so a power cut among these steps leaves either the old pair or
// an unclean stop.
func (d *Dir) begin(formatted bool, boot string) error {
	last, lastErr := loadState(d, statefile.RunningFile, runningName, statefile.DecodeRunning)
	stop, stopErr := loadState(d, statefile.CleanFile, cleanName, statefile.DecodeCleanStop)
	fail, failErr := loadState(d, statefile.FailedFile, failedName, statefile.DecodeFailure)
	for _, err := range []error{lastErr, stopErr, failErr} {
		if err == nil || notExist(err) {
			continue
		}
		if !errors.Is(err, wire.ErrCorrupt) {
			return err
		}
		d.say("%v; assuming an unclean stop", err)
	}
	failed := !notExist(failErr)
	d.start.Number = max(last.Start, stop.Start, fail.Start) + 1
	markers := statefile.Markers{Failed: failed}
	if lastErr == nil {
		markers.Running = &last
	}
	if stopErr == nil {
		markers.Stop = &stop
	}
	shutdown := markers.Shutdown(boot)
	d.start.Clean = formatted || shutdown.Clean
	d.start.SameBoot, d.start.warm = shutdown.SameBoot, shutdown.Warm
	d.boot = boot
	d.journaled = last.Journal || lastErr != nil && hasJournal(d.fs, d.path)
	if d.start.Clean {
		d.ends = stop.Ends
	}
	if failErr == nil {
		d.say("start %d failed: %s", fail.Start, fail.Reason)
	}
	if !formatted {
		d.say("start %d follows %s of start %d", d.start.Number, d.start.lastStop(), last.Start)
	}

	d.suspect = !d.start.Clean && !d.start.SameBoot
	if mem.Mutant("clean marker removed after load") && stopErr == nil {
		return nil // so late that records are served before
	}
	if err := d.writeRunning(d.suspect); err != nil {
		return err
	}
	return removeSynced(d.fs, d.path, cleanName, failedName)
}

func (s DirStart) lastStop() string {
	switch {
	case s.Clean:
		return "the clean stop"
	case s.SameBoot:
		return "the death"
	}
	return "the unclean stop, with unsynced bytes possibly lost,"
}

// loadState reads one of the directory's own files; zero with any error.
func loadState[T any](d *Dir, kind statefile.Format, name string, decode func([]byte) (T, error)) (v T, err error) {
	b, err := readState(kind, d.fs, d.in(name))
	if err != nil {
		return v, err
	}
	read, err := decode(b)
	if err != nil {
		return v, fmt.Errorf("%s: %w", d.in(name), err)
	}
	return read, nil
}

// writeRunning says that this start runs. On a disk with nothing left, the reserve
// used up, it overwrites the old file: a start must be possible there. Should a
// crash tear that, the next start takes it for an unclean stop.
func (d *Dir) writeRunning(suspect bool) error {
	body := statefile.Running{Start: d.start.Number, Suspect: suspect, Boot: d.boot, Journal: d.journaled}.Encode()
	err := d.writeState(statefile.RunningFile, runningName, body)
	if isDiskFull(err) {
		if e := overwriteState(statefile.RunningFile, d.fs, d.in(runningName), body); !notExist(e) {
			return e
		}
	}
	return err
}

// Recovered says that every partition has been recovered and synced, and, after
// a start that was neither Clean nor SameBoot, has got a new leader epoch. If
// the process dies from here on, it is the death of a process only; before,
// there is no clean stop.
func (d *Dir) Recovered() error {
	if err := d.usable(); err != nil {
		return err
	}
	if !d.isSuspect() {
		return nil
	}
	d.saving <- struct{}{}
	defer func() { <-d.saving }()
	if err := d.writeRunning(false); err != nil {
		return d.settle(err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.suspect = false
	return nil
}

// markJournal durably records whether the next start must find a journal.
func (d *Dir) markJournal(inUse bool) error {
	d.saving <- struct{}{}
	defer func() { <-d.saving }()
	if err := d.usable(); err != nil {
		return err
	}
	d.journaled = inUse
	return d.writeRunning(d.isSuspect())
}

// Probe writes and fsyncs one small file and changes nothing, so that Waiting shows whether the disk hangs.
func (d *Dir) Probe() error {
	d.saving <- struct{}{}
	defer func() { <-d.saving }()
	if err := d.usable(); err != nil {
		return err
	}
	return d.settle(d.writeRunning(d.isSuspect()))
}

func (d *Dir) isSuspect() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.suspect
}

// Fail ends the directory: nothing is written to it from here on, but for the
// note that says so, where it can be. The first error counts.
func (d *Dir) Fail(err error) { d.Condemn(err)() }

// Condemn is Fail but for the note, which is written by what it returns: on a disk
// that hangs that may not come back.
func (d *Dir) Condemn(err error) (note func()) {
	if err == nil {
		panic("BUG: directory failed without an error")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failed != nil || d.closed {
		return func() {}
	}
	d.failed = err
	return func() { d.markFailed(err) }
}

// markFailed tells the next start that unsynced bytes may be lost. The marker need only reach the
// page cache, because the next start assumes the same if that is gone. A file system
// that refuses every step has shut down, and loses its cache when it is mounted again.
func (d *Dir) markFailed(cause error) {
	// An empty marker comes first, since the fsync of the full one is likely to fail or hang.
	if f, err := d.fs.Open(d.in(failedName), vfs.Create); err == nil {
		f.Close()
	} else if running, err := loadState(d, statefile.RunningFile, runningName, statefile.DecodeRunning); err == nil {
		running.Suspect = true // has the same effect, and needs no new inode or block
		overwriteState(statefile.RunningFile, d.fs, d.in(runningName), running.Encode())
	}
	note := statefile.Failure{Start: d.start.Number, Reason: cause.Error()}
	d.writeState(statefile.FailedFile, failedName, note.Encode()) // only adds the reason
}

// Failed returns the error that ended the directory, nil while it is well.
func (d *Dir) Failed() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failed
}

// Close ends the use of the directory with a clean stop. ends are the results of
// all logs' own Close. It fails, and the stop is not clean, without one of them,
// after Fail, and while Recovered is owed. The lock is free afterwards anyway.
func (d *Dir) Close(ends []CleanEnd) error {
	err := d.usable()
	if err == nil {
		err = d.settle(d.writeStop(ends))
	}
	return errors.Join(err, d.Abandon())
}

// Abandon ends the use of the directory as the death of the process would:
// nothing is written and the lock is free.
func (d *Dir) Abandon() error {
	d.mu.Lock()
	again := d.closed
	d.closed = true
	d.mu.Unlock()
	if again {
		return nil
	}
	return d.letGo()
}

func (d *Dir) letGo() error {
	d.Journal().closeFiles()
	if d.volume == nil {
		return d.lock.Close()
	}
	return errors.Join(d.volume.Close(), d.lock.Close())
}

// writeStop writes the clean file last, since it vouches for all that came
// before.
func (d *Dir) writeStop(ends []CleanEnd) error {
	stop := statefile.CleanStop{Start: d.start.Number, Ends: map[wire.PartitionID]statefile.CleanEnd{}}
	points := make([]Point, 0, len(ends))
	for _, e := range ends {
		stop.Ends[e.Point.ID] = e.stored()
		points = append(points, e.Point)
	}
	if id, missing := d.stillOpen(stop.Ends); missing {
		return fmt.Errorf("%s: no clean stop: partition %v was not closed", d.path, id)
	}
	if d.isSuspect() {
		return fmt.Errorf("%s: no clean stop: the recovery of start %d did not finish", d.path, d.start.Number)
	}
	if err := d.Journal().exclusively(d.Journal().remove); err != nil {
		return err
	}
	if err := d.savePoints(points); err != nil {
		return err
	}
	return d.writeState(statefile.CleanFile, cleanName, stop.Encode())
}

func (d *Dir) stillOpen(ends map[wire.PartitionID]statefile.CleanEnd) (id wire.PartitionID, missing bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range statefile.SortedPartitions(d.open) {
		if _, ok := ends[id]; !ok {
			return id, true
		}
	}
	return id, false
}
