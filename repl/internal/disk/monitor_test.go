package disk_test

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/storage"
)

var want = logtest.Want

func TestHungFlushFailsDirectory(t *testing.T) {
	f := logtest.New(t)
	for range 30 {
		f.Disk.Check(f.Pass(time.Second), 0, 0)
	}
	want(t, "events at the limit", f.Events, "[slow]")
	f.Disk.Check(f.Pass(time.Second), 0, 0)
	f.Disk.Fail(syscall.EIO)
	want(t, "events", f.Events, "[slow failed]")
	want(t, "the first reason stays", errors.Is(f.Disk.Err(), disk.ErrUnresponsive), true)
}

func TestPausedProcessDoesNotFailDirectory(t *testing.T) {
	f := logtest.New(t)
	f.Disk.Check(f.Pass(time.Hour), 0, 0)
	want(t, "events", f.Events, "[slow]")
	now := f.Pass(time.Second)
	f.Disk.Check(now, now.Mono, 0)
	want(t, "slow after the flush", f.Disk.Slow(), false)
}

func TestHungAppendOnlyStalls(t *testing.T) {
	f := logtest.New(t)
	f.Disk.Check(f.Pass(0), 0, time.Hour)
	want(t, "stalled", f.Disk.Stalled(), true)
	want(t, "events", f.Events, "[]")
}

func TestFullExpires(t *testing.T) {
	f := logtest.New(t)
	f.Disk.NoteFull(errors.Join(storage.ErrSync, syscall.ENOSPC), f.Pass(0))
	want(t, "full after a failed fsync", f.Disk.Full(), false)
	f.Disk.NoteFull(syscall.ENOSPC, f.Pass(0))
	f.Pass(disk.ShortageRetry)
	want(t, "full at the next attempt", f.Disk.Full(), true)
	f.Pass(disk.ShortageRetry)
	want(t, "full later", f.Disk.Full(), false)
}
